//! Step logs: pages of lines, excerpts and search results. The submodules have the streaming formats.

pub mod event;
pub mod packed;
pub mod parts;
pub mod text;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::event::LogEvent;

/// Some lines of one attempt's log.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LogLines {
    /// The lines, and any gaps between or after them. If the lines are long, there are fewer than requested.
    pub events: Vec<LogEvent>,
    /// How many lines the log has now.
    pub total: u64,
    /// Whether the log is complete.
    pub closed: bool,
}

/// A short excerpt of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogExcerpt {
    /// The number of the first line that looks like an error, if any.
    pub cause: Option<u64>,
    /// Whether the line at `cause` matches the error format of a known tool, and does not merely contain a word such as
    /// `error:`.
    pub is_certain: bool,
    /// The lines around `cause`, followed by the log's last lines.
    pub lines: Vec<ExcerptLine>,
}

/// A line without colours, cut if it is long.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExcerptLine {
    /// The line number, from 1. Absent for a note about omitted or lost lines.
    pub n: Option<u64>,
    /// The line's text.
    pub text: String,
}

/// The lines of a log that contain the search text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogMatches {
    /// The line numbers, from 1.
    pub lines: Vec<u64>,
    /// The value to pass as `from` to continue the search. Set only if part of the log has not been searched yet.
    pub next: Option<u64>,
}

/// A log's outline: where groups of lines begin and end, and where the first error is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogOutline {
    /// The marks, ordered by line number.
    pub marks: Vec<LogMark>,
    /// The ranges of lines that were overwritten after the cursor moved up, each as its first and last line number.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub overwritten: Vec<[u64; 2]>,
    /// The line after the last one that was read.
    pub end: u64,
    /// Whether the log has more lines. If so, send another request that starts at the line `end`.
    pub more: bool,
}

/// A log line that begins a group, ends a group, or looks like an error.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum LogMark {
    /// `::group::TITLE` begins a group, and ends the one before.
    Group {
        /// The line's number.
        line: u64,
        /// The rest of the line.
        title: String,
    },
    /// `::endgroup::` ends the current group.
    EndGroup {
        /// The line's number.
        line: u64,
    },
    /// The first line of this response that looks like an error.
    Error {
        /// The line's number.
        line: u64,
    },
}
