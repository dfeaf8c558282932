//! A step that runs a share of a list of tests.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::OutputFiles;

/// One part of a step with `split`. The step's command gets its tests as arguments.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Split {
    /// The part's number, from 1.
    pub part: u16,
    /// How many parts there are.
    pub parts: u16,
    /// The program and the arguments that print a test on each line.
    pub list: Vec<String>,
    /// Only lines with this text are tests.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub containing: String,
    /// The durations from earlier runs. The coordinator sets this field when the run is submitted, so it is the same
    /// for all parts and all their attempts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub durations: Option<OutputFiles>,
}

impl Split {
    /// The file in `durations`, which is unpacked into the container's root directory.
    pub const DURATIONS_FILE: &str = ".longshore-durations";

    /// The output value in which a part reports the checksum of the names that it has listed.
    pub const CHECKSUM_VALUE: &str = "split_list";

    /// The output value that only a part without tests has. Such a part has not run the step's command.
    pub const EMPTY_VALUE: &str = "split_empty";
}
