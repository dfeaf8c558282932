//! Shows log lines that have no line break yet at the bottom of the terminal. Once such a line is complete, it is
//! printed normally.

use std::collections::BTreeMap;

use indicatif::{ProgressBar, ProgressStyle};
use longshore_client::logs::LogLines;
use longshore_protocol::output::Stream;
use longshore_protocol::{Attempt, StepName};
use longshore_wire::logs::event::PartialLine;

use super::sanitize::sanitize;
use super::screen;

/// How many characters of an unfinished line are shown: two rows of a small terminal. A longer line shows only its end,
/// which is the part that changes.
const CHARS_MAX: usize = 120;

/// The unfinished lines that are currently on the screen.
#[derive(Default)]
pub(super) struct Partials {
    bars: BTreeMap<(StepName, Attempt, Stream), ProgressBar>,
}

impl Partials {
    /// Shows a line, or updates it.
    pub(super) fn show(&mut self, line: &PartialLine, prefix: &str) {
        let bar = self.bars.entry((line.step.clone(), line.attempt, line.stream)).or_insert_with(|| {
            let style = ProgressStyle::with_template("{msg}").expect("our own templates are well formed");
            // Insert the line above the running steps, close to where the finished line will be printed.
            screen::live().insert(0, ProgressBar::new_spinner().with_style(style))
        });
        bar.set_message(format!("{prefix}{}", end_of_line(&line.data.0)));
        bar.tick();
    }

    /// Removes the unfinished lines that `lines` have completed.
    pub(super) fn remove_ended(&mut self, lines: &LogLines) {
        if self.bars.is_empty() {
            return;
        }
        for run in &lines.runs {
            if let Some(bar) = self.bars.remove(&(lines.step.clone(), lines.attempt, run.stream)) {
                screen::live().remove(&bar);
            }
        }
    }

    pub(super) fn clear(&mut self) {
        for bar in std::mem::take(&mut self.bars).into_values() {
            screen::live().remove(&bar);
        }
    }
}

fn end_of_line(line: &[u8]) -> String {
    // Drop the colours, because truncating a coloured line could colour the text after it.
    let text = sanitize(line, false).replace('\t', " ");
    match text.char_indices().rev().nth(CHARS_MAX) {
        Some((at, c)) => format!("…{}", &text[at + c.len_utf8()..]),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_line_shows_its_end() {
        assert_eq!(end_of_line(b"\x1b[31mwaiting\tfor it"), "waiting for it");
        assert_eq!(end_of_line("ä".repeat(CHARS_MAX).as_bytes()), "ä".repeat(CHARS_MAX));
        assert_eq!(
            end_of_line(format!("{}!", "ä".repeat(CHARS_MAX)).as_bytes()),
            format!("…{}!", "ä".repeat(CHARS_MAX - 1))
        );
        assert_eq!(end_of_line(b" 10%\r 20%"), " 20%");
    }
}
