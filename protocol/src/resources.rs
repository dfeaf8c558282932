//! The limits of a container that can be changed while it runs.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Limits of a step's container. `None` is the worker's own default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Resources {
    /// Memory, swap included.
    #[serde(default)]
    pub memory_bytes: Option<u64>,
    /// CPU time in cores: 0.5 is half a core.
    #[serde(default)]
    pub cpus: Option<f64>,
    /// The maximum number of processes and threads.
    #[serde(default)]
    pub pids: Option<u32>,
}
