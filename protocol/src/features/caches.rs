//! Directories that stay on a host between runs.

use std::ops::Not;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A directory that stays on the host between runs, and is in no snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CacheDir {
    /// Where the container sees it: absolute.
    pub path: String,
    /// Steps of one tenant with the same key get the same directory.
    pub key: String,
    /// Whether no other command may run with it meanwhile.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub exclusive: bool,
}
