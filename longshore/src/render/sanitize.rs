//! Keeps a step's output from controlling the terminal: only its colours pass.

/// Makes a line safe for a terminal. Removes escape sequences. If `colour` is set, colour sequences (SGR) are kept, and
/// the colour is reset at the end of the line. Makes other control characters visible. If a line overwrites itself with
/// carriage returns, like a progress bar, only its last state is kept.
pub(crate) fn sanitize(line: &[u8], colour: bool) -> String {
    let text = String::from_utf8_lossy(line);
    let last_state = text.trim_end_matches('\r').rsplit('\r').next().unwrap_or_default();
    let mut safe = String::with_capacity(last_state.len());
    let mut coloured = false;
    let mut rest = last_state;
    while let Some(c) = rest.chars().next() {
        let (length, sequence) = if c == '\x1b' || c == '\u{9b}' { escape(rest) } else { (c.len_utf8(), None) };
        match sequence {
            Some(Sequence::Colour) if colour => {
                safe.push_str(&rest[..length]);
                coloured = true;
            }
            Some(_) => {}
            None => safe.push(visible(c)),
        }
        rest = &rest[length..];
    }
    if coloured {
        safe.push_str("\x1b[0m");
    }
    safe
}

/// A complete escape sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sequence {
    /// `ESC [ … m` with only numbers in between.
    Colour,
    Other,
}

/// Parses the escape sequence at the start of `text`, and returns its length in bytes and its kind. The kind is `None`
/// if the sequence is incomplete.
fn escape(text: &str) -> (usize, Option<Sequence>) {
    let introducer = text.chars().next().map_or(0, char::len_utf8);
    let alone = (introducer, None);
    if !text.starts_with('\x1b') {
        return alone;
    }
    let body = &text[1..];
    match body.bytes().next() {
        // A control sequence (CSI) consists of parameters, followed by one final byte.
        Some(b'[') => match body[1..].bytes().position(|byte| (0x40..=0x7e).contains(&byte)) {
            Some(length) if body[1..=length].bytes().all(|byte| (0x20..0x40).contains(&byte)) => {
                let parameters = &body[1..=length];
                let numbers = parameters.bytes().all(|byte| byte.is_ascii_digit() || matches!(byte, b';' | b':'));
                let is_colour = body.as_bytes()[1 + length] == b'm' && numbers;
                (1 + 1 + length + 1, Some(if is_colour { Sequence::Colour } else { Sequence::Other }))
            }
            _ => alone,
        },
        // A string sequence, such as a window title, a hyperlink or a device control string, ends with BEL or `ESC \`.
        Some(b']' | b'P' | b'X' | b'^' | b'_') => {
            let bell = body.find('\x07').map(|at| at + 1);
            let terminator = body.find("\x1b\\").map(|at| at + 2);
            match bell.into_iter().chain(terminator).min() {
                Some(end) => (1 + end, Some(Sequence::Other)),
                // The string is unterminated. Drop the rest of the line, as a terminal would.
                None => (text.len(), Some(Sequence::Other)),
            }
        }
        // Other sequences, such as those that select a character set, consist of intermediate bytes and one final byte.
        Some(0x20..=0x2f) => match body.bytes().position(|byte| (0x30..=0x7e).contains(&byte)) {
            Some(length) => (1 + length + 1, Some(Sequence::Other)),
            None => alone,
        },
        Some(0x30..=0x7e) => (2, Some(Sequence::Other)),
        _ => alone,
    }
}

pub(super) fn visible(c: char) -> char {
    match c {
        '\t' => c,
        // Show a control character as its symbol from Unicode's Control Pictures block, which has the same order as
        // ASCII.
        '\0'..='\x1f' => char::from_u32(0x2400 + u32::from(c)).unwrap_or('\u{fffd}'),
        '\x7f' => '\u{2421}',
        // Replace C1 control characters. Also replace characters that change the writing direction, because they can
        // disguise text.
        '\u{80}'..='\u{9f}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => '\u{fffd}',
        _ => c,
    }
}

/// Sanitizes a message or a value, and indents its continuation lines. The text could quote a step's output, which must
/// not control the terminal.
pub(crate) fn printable(text: &str) -> String {
    text.lines().map(|line| sanitize(line.as_bytes(), false)).collect::<Vec<_>>().join("\n    ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colours_pass_and_end_with_the_line() {
        assert_eq!(sanitize(b"\x1b[1;31mred\x1b[0m plain", true), "\x1b[1;31mred\x1b[0m plain\x1b[0m");
        assert_eq!(sanitize(b"\x1b[38:2:1:2:3mx", true), "\x1b[38:2:1:2:3mx\x1b[0m");
        assert_eq!(sanitize(b"\x1b[1;31mred", false), "red");
    }

    #[test]
    fn other_escape_sequences_are_dropped() {
        let cases: [(&[u8], &str); 13] = [
            (b"a\x1b[2Jb\x1b[10;10Hc", "abc"),
            (b"\x1b[?25lhidden", "hidden"),
            (b"\x1b[>4;2mx", "x"),
            (b"\x1b]0;title\x07text", "text"),
            (b"\x1b]8;;http://x\x1b\\link\x1b]8;;\x1b\\", "link"),
            (b"before\x1b]0;never ends", "before"),
            (b"\x1bcreset", "reset"),
            (b"\x1b(0lines", "lines"),
            (b"bell\x07 \x00", "bell\u{2407} \u{2400}"),
            (b"lonely \x1b", "lonely \u{241b}"),
            (b"half \x1b[31", "half \u{241b}[31"),
            ("c1 \u{9b}31m \u{202e}".as_bytes(), "c1 \u{fffd}31m \u{fffd}"),
            (b"\xff\xfe", "\u{fffd}\u{fffd}"),
        ];
        for (line, safe) in cases {
            assert_eq!(sanitize(line, true), safe, "{line:?}");
        }
    }

    #[test]
    fn a_progress_bar_shows_its_last_state() {
        assert_eq!(sanitize(b" 10%\r 50%\r100%\r", true), "100%");
        assert_eq!(sanitize(b"dos line\r", true), "dos line");
        assert_eq!(sanitize(b"a\tb", true), "a\tb");
    }

    #[test]
    fn no_control_character_but_tab_is_left() {
        // Every pair of bytes after an escape.
        for first in 0..=255_u8 {
            for second in 0..=255_u8 {
                let safe = sanitize(&[0x1b, first, second, b'x'], false);
                assert!(!safe.chars().any(|c| c.is_control() && c != '\t'), "{first} {second}: {safe:?}");
            }
        }
    }
}
