//! One row of a data set, as its command gets it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The maximum size of a row that is embedded in its jobs and kept in the journal while it is in progress. A larger row
/// is passed as one of the job's inputs.
pub const ROW_BYTES_MAX: usize = 1024 * 1024;

/// The variable with the path of the file that has the row as JSON.
pub const ROW_VARIABLE: &str = "LONGSHORE_ROW";

/// The variable with the row's key.
pub const ROW_KEY_VARIABLE: &str = "LONGSHORE_ROW_KEY";

/// The variable with the number of the row's repeat.
pub const REPEAT_VARIABLE: &str = "LONGSHORE_REPEAT";

/// The name of the value that a row writes to declare itself unscored. The value's text gives the reason.
pub const UNSCORED_VALUE: &str = "unscored";

/// The row that a job runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Row {
    /// The row's key, which is unique among the rows of its step.
    pub key: String,
    /// The number of the row's repeat, counted from 1.
    pub repeat: u32,
    /// The row: a JSON object on one line, at most [`ROW_BYTES_MAX`].
    pub json: String,
    /// Whether the row must start from a snapshot rather than continue in its parent's own container, because the other
    /// rows cannot continue there either. The difference is visible: a snapshot's files have different inodes and
    /// timestamps, and its directories cannot be renamed. Coordinators have set this field since 0.4.0.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub from_snapshot: bool,
}
