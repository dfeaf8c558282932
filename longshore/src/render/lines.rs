//! Prints the output of steps as text.

use std::io;

use longshore_client::logs::LogLines;
use longshore_protocol::output::Segment;
use longshore_wire::logs::event::PartialLine;
use longshore_wire::logs::text::Text;

use super::partials::Partials;
use super::sanitize::sanitize;
use super::screen;
use super::style::Style;

/// Prints the steps' log lines. On a terminal, lines are [sanitized](super::sanitize), and unfinished lines are shown
/// below all others. A pipe gets the bytes that the step wrote, and an unfinished line is continued in place.
pub(crate) struct LinePrinter {
    style: Style,
    /// The unfinished lines, if stdout is a terminal.
    partials: Partials,
    /// The plain-text writer, if stdout is a pipe.
    text: Text,
}

impl LinePrinter {
    pub(crate) fn new(style: Style) -> Self {
        Self { style, partials: Partials::default(), text: Text::default() }
    }

    /// Adds lines to `out`, each after the prefix.
    pub(crate) fn lines(&mut self, lines: &LogLines, prefix: Option<&str>, out: &mut Vec<u8>) {
        if !self.style.is_terminal {
            return self.text.lines(&lines.step, lines.attempt, &lines.runs, prefix, out);
        }
        self.partials.remove_ended(lines);
        for line in lines.runs.iter().flat_map(Segment::lines) {
            out.extend_from_slice(prefix.unwrap_or_default().as_bytes());
            out.extend_from_slice(sanitize(&line.data.0, self.style.colour).as_bytes());
            out.push(b'\n');
        }
    }

    /// Shows the beginning of a line that has not ended.
    pub(crate) fn partial(&mut self, line: &PartialLine, prefix: Option<&str>, out: &mut Vec<u8>) {
        if self.style.is_terminal {
            self.partials.show(line, prefix.unwrap_or_default());
        } else {
            self.text.partial(line, prefix, out);
        }
    }

    /// Ends the current line if it is unfinished, so that the next text in `out` starts on a new line.
    pub(crate) fn begin_line(&mut self, out: &mut Vec<u8>) {
        self.text.own_line(out);
    }

    /// Prints `out` and empties it, even if that fails.
    pub(crate) fn flush(&mut self, out: &mut Vec<u8>) -> io::Result<()> {
        self.before_flush(out);
        let printed = screen::print(out);
        out.clear();
        printed
    }

    pub(super) fn before_flush(&mut self, out: &mut Vec<u8>) {
        self.text.cut(out);
    }

    /// Erases the unfinished log lines from the terminal.
    pub(crate) fn clear_partials(&mut self) {
        self.partials.clear();
    }
}
