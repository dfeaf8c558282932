//! How one row of a data set is passed to the command that processes it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The maximum size of a data set row that is stored inline, in job messages and in the journal while the row is in
/// progress. A larger row is passed to the job as an input file.
pub const ROW_BYTES_MAX: usize = 1024 * 1024;

/// The variable with the path of the file that has the row as JSON.
pub const ROW_VARIABLE: &str = "LONGSHORE_ROW";

/// The variable with the row's key.
pub const ROW_KEY_VARIABLE: &str = "LONGSHORE_ROW_KEY";

/// The environment variable that says which repetition this is, when a row is run several times.
pub const REPEAT_VARIABLE: &str = "LONGSHORE_REPEAT";

/// The name of the output value that a row's command writes to report that the row could not be scored. The value's
/// text gives the reason.
pub const UNSCORED_VALUE: &str = "unscored";

/// The data set row that a job processes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Row {
    /// The row's key, which is unique among the rows of its step.
    pub key: String,
    /// Which repetition of the row this is, counted from 1.
    pub repeat: u32,
    /// The row: a JSON object on one line, at most [`ROW_BYTES_MAX`].
    pub json: String,
    /// Whether the row must start from the parent step's snapshot, even if the parent's container is available. The
    /// other rows start from the snapshot, and all rows should see the same conditions. A command can tell the
    /// difference: a snapshot's files have different inodes and timestamps, and its directories cannot be renamed.
    /// Coordinators have set this field since 0.4.0.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub from_snapshot: bool,
}
