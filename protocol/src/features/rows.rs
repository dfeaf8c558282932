//! One row of a data set, as its command gets it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Most bytes of a row that travels in its jobs, and stays in the journal while it is open. A larger row is one of the
/// job's inputs.
pub const ROW_BYTES_MAX: usize = 1024 * 1024;

/// The variable with the path of the file that has the row as JSON.
pub const ROW_VARIABLE: &str = "LONGSHORE_ROW";

/// The variable with the row's key.
pub const ROW_KEY_VARIABLE: &str = "LONGSHORE_ROW_KEY";

/// The variable with the number of the row's repeat.
pub const REPEAT_VARIABLE: &str = "LONGSHORE_REPEAT";

/// The value by which a row declares itself unscored. Its text is the reason.
pub const UNSCORED_VALUE: &str = "unscored";

/// The row that a job runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Row {
    /// Unique among the rows of its step.
    pub key: String,
    /// Which repeat of the row, from 1.
    pub repeat: u32,
    /// The row: a JSON object on one line, at most [`ROW_BYTES_MAX`].
    pub json: String,
    /// Whether it must not continue in its parent's own container, because other rows could not either. A snapshot's
    /// files have other inodes and times, and its directories cannot be renamed. Coordinators set it since 0.4.0.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub from_snapshot: bool,
}
