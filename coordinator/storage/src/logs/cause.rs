//! The error that explains why a command failed, with the log lines around it.

/// The maximum length of a line. Longer lines are truncated, because they would not fit on a screen.
const LINE_CHARS_MAX: usize = 400;

/// The first error of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cause {
    /// The number of the error's line, from 1.
    pub line: u64,
    /// Whether the line matches the error format of a known tool, and does not merely contain a word such as `error:`.
    pub is_certain: bool,
    /// The error's line, with a few lines before and after it.
    pub context: Vec<PlainLine>,
}

/// A line without colours, as a terminal would finally show it. Long lines are truncated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlainLine {
    /// The line number, from 1.
    pub n: u64,
    /// The line's text.
    pub text: String,
}

impl PlainLine {
    pub(super) fn new(n: u64, text: &str) -> Self {
        let last_state = text.trim_end_matches('\r').rsplit('\r').next().unwrap_or_default();
        Self { n, text: last_state.chars().take(LINE_CHARS_MAX).collect() }
    }
}
