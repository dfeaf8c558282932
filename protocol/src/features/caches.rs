//! Directories that stay on a host between runs.

use std::ops::Not;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A directory that stays on the host between runs and is not included in snapshots.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CacheDir {
    /// The absolute path of the directory in the container.
    pub path: String,
    /// Steps of one tenant with the same key get the same directory.
    pub key: String,
    /// Whether only one command at a time may use the directory.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub exclusive: bool,
}
