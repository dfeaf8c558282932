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
    /// Lines, and what is missing between or after them. Fewer than were asked for if they are long.
    pub events: Vec<LogEvent>,
    /// How many lines the log has now.
    pub total: u64,
    /// Whether it will not grow any more.
    pub closed: bool,
}

/// A log in short.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogExcerpt {
    /// The number of the line with its first error, if one looks like that.
    pub cause: Option<u64>,
    /// Whether that is a tool's own error, and not just a line with a word such as `error:`.
    pub is_certain: bool,
    /// The lines around that, then the last ones.
    pub lines: Vec<ExcerptLine>,
}

/// A line without colours, cut if it is long.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExcerptLine {
    /// Its number, from 1. A note on lines that are left out or lost has none.
    pub n: Option<u64>,
    /// Its text.
    pub text: String,
}

/// The lines of a log that have a text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogMatches {
    /// Their numbers, from 1.
    pub lines: Vec<u64>,
    /// If the rest of the log was not searched: the `from` of the next request.
    pub next: Option<u64>,
}

/// The lines of a log that give it a structure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogOutline {
    /// In the order of their lines.
    pub marks: Vec<LogMark>,
    /// Lines that were drawn over, after the cursor had moved up: the first and the last of each run of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub overwritten: Vec<[u64; 2]>,
    /// The line after the last one that was read.
    pub end: u64,
    /// Whether the log has more lines: ask again from `end`.
    pub more: bool,
}

/// A line that gives a log a structure.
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
    /// `::endgroup::`.
    EndGroup {
        /// The line's number.
        line: u64,
    },
    /// The first line of this answer that looks like an error.
    Error {
        /// The line's number.
        line: u64,
    },
}
