//! A log line by line, as clients get it.

use longshore_core::view::Missing;
use longshore_protocol::output::{Ending, LineData, Stream};
use longshore_protocol::{Attempt, StepName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// One event of `GET /v1/runs/{run}/logs`, as the `data` of an SSE event.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum LogEvent {
    /// One line, or a piece of a line that `ending` marks as such.
    Line(LogLine),
    /// Output that is missing at this place.
    Gap {
        /// The step whose log has the gap.
        step: StepName,
        /// The attempt.
        attempt: Attempt,
        /// How much is missing.
        gap: Missing,
        /// A human-readable description of the gap.
        text: String,
    },
    /// The beginning of a line that has not ended. Only sent with `partial=true`.
    Partial(PartialLine),
    /// Nothing follows: do not connect again.
    End,
}

/// A line of a log.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LogLine {
    /// Its number in the log of its attempt, from 1.
    pub n: u64,
    /// The step that wrote it.
    pub step: StepName,
    /// The attempt.
    pub attempt: Attempt,
    /// The stream.
    pub stream: Stream,
    /// When the worker read the end of the line, by the worker's clock, in ms since the Unix epoch.
    pub at_ms: u64,
    /// How the line ended.
    pub ending: Ending,
    /// Its bytes without the newline: `text`, or `base64` if they are not UTF-8.
    #[serde(flatten)]
    pub data: LineData,
}

/// The beginning of a line that has not ended. Each event repeats the line from its start. The next line of the same
/// attempt and stream is the whole line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PartialLine {
    /// The step that writes it.
    pub step: StepName,
    /// The attempt.
    pub attempt: Attempt,
    /// The stream.
    pub stream: Stream,
    /// When the worker read this much, by the worker's clock, in ms since the Unix epoch.
    pub at_ms: u64,
    /// Its bytes: `text`, or `base64` if they are not UTF-8.
    #[serde(flatten)]
    pub data: LineData,
}
