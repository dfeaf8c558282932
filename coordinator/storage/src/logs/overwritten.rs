//! Finds the lines that a program draws over: it moves the cursor up, and prints the next frame of its progress.

use std::collections::VecDeque;

use super::plain::plain;

/// The assumed height of the terminal, which limits how far up the cursor can move.
const HEIGHT: usize = 200;

/// Which line of a log each row of a terminal shows.
#[derive(Default)]
pub(super) struct Screen {
    /// The number of the log line on each row. Empty until the cursor first moves up, and then filled with the latest
    /// lines.
    rows: VecDeque<u64>,
    /// The row on which the next line begins.
    cursor: usize,
    /// The first and last line of each range of overwritten lines.
    pub(super) overwritten: Vec<(u64, u64)>,
}

impl Screen {
    /// Processes some lines. `first` is the number of the first one.
    pub(super) fn read(&mut self, first: u64, bytes: &[u8]) {
        if self.rows.is_empty() {
            if !sequences(bytes).any(|(command, _)| matches!(command, b'A' | b'F')) {
                return;
            }
            self.rows = (first.saturating_sub(HEIGHT as u64).max(1)..first).collect();
            self.cursor = self.rows.len();
        }
        for (n, line) in (first..).zip(bytes.split_inclusive(|byte| *byte == b'\n')) {
            self.line(n, line);
        }
    }

    fn line(&mut self, n: u64, line: &[u8]) {
        let mut erases = false;
        for (command, count) in sequences(line) {
            match command {
                b'A' | b'F' => self.cursor = self.cursor.saturating_sub(count.max(1)),
                b'B' | b'E' => self.cursor = self.cursor.saturating_add(count.max(1)).min(self.rows.len()),
                b'J' if count == 0 => self.rows.split_off(self.cursor).into_iter().for_each(|gone| self.hide(gone)),
                b'K' => erases = true,
                _ => {}
            }
        }
        if self.cursor == self.rows.len() {
            self.rows.push_back(n);
        } else if erases || !plain(line).trim().is_empty() {
            let gone = std::mem::replace(&mut self.rows[self.cursor], n);
            self.hide(gone);
        } else {
            // Hide this blank line and keep the earlier text. The line only moves the cursor past the terminal row,
            // without overwriting it.
            self.hide(n);
        }
        if self.rows.len() > HEIGHT {
            self.rows.pop_front();
        } else {
            self.cursor += 1;
        }
    }

    fn hide(&mut self, line: u64) {
        match self.overwritten.last_mut() {
            Some((_, last)) if *last + 1 == line => *last = line,
            _ => self.overwritten.push((line, line)),
        }
    }
}

/// The letter and the number of each `ESC [ NUMBER LETTER`.
fn sequences(bytes: &[u8]) -> impl Iterator<Item = (u8, usize)> {
    memchr::memchr_iter(0x1b, bytes).filter_map(|at| {
        let rest = bytes[at + 1..].strip_prefix(b"[")?;
        let digits = rest.iter().take(4).take_while(|byte| byte.is_ascii_digit());
        let (length, count) =
            digits.fold((0, 0), |(length, n), digit| (length + 1, 10 * n + usize::from(digit - b'0')));
        Some((*rest.get(length)?, count))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn overwritten(first: u64, text: &str) -> Vec<(u64, u64)> {
        let mut screen = Screen::default();
        screen.read(first, text.replace('^', "\x1b[").as_bytes());
        screen.overwritten
    }

    #[test]
    fn only_the_last_frame_stays() {
        assert_eq!(overwritten(1, "title\na 1%\nb 1%\n^2Aa 50%\nb 50%\n^A^Aa done\nb done\nend\n"), [(2, 5)]);
        assert_eq!(overwritten(1000, "^3F^Jdone\n"), [(997, 999)]);
    }

    #[test]
    fn a_row_that_the_cursor_only_passes_stays() {
        assert_eq!(overwritten(1, "a\nb\nc\n^3AA\n\n^Bd\n"), [(1, 1), (5, 5)]);
        assert_eq!(overwritten(1, "a\n^1A^2Kb\r^1Bc\n^31mred^0m\n"), []);
    }
}
