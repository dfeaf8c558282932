//! The events with which a log is streamed to clients, one line at a time.

use longshore_core::view::Missing;
use longshore_protocol::output::{Ending, LineData, Stream};
use longshore_protocol::{Attempt, StepName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// One event of `GET /v1/runs/{run}/logs`, as the `data` of an SSE event.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum LogEvent {
    /// One line, or a piece of a line. `ending` says which.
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
    /// The log is complete. The client should not reconnect.
    End,
}

/// A line of a log.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LogLine {
    /// The line's number in its attempt's log, from 1.
    pub n: u64,
    /// The step that wrote the line.
    pub step: StepName,
    /// The attempt that wrote the line.
    pub attempt: Attempt,
    /// The output stream to which the line was written.
    pub stream: Stream,
    /// When the worker read the end of the line, by the worker's clock, in ms since the Unix epoch.
    pub at_ms: u64,
    /// How the line ended.
    pub ending: Ending,
    /// The line's bytes without the newline: `text`, or `base64` if they are not UTF-8.
    #[serde(flatten)]
    pub data: LineData,
}

/// The beginning of a line that has not ended. Each event repeats the line from its start. The finished line arrives as
/// the next `line` event of the same attempt and stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PartialLine {
    /// The step that is writing the line.
    pub step: StepName,
    /// The attempt that is writing the line.
    pub attempt: Attempt,
    /// The output stream to which the line is being written.
    pub stream: Stream,
    /// When the worker read this much, by the worker's clock, in ms since the Unix epoch.
    pub at_ms: u64,
    /// The line's bytes so far: `text`, or `base64` if they are not UTF-8.
    #[serde(flatten)]
    pub data: LineData,
}
