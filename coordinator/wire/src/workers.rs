//! Responses about workers.

use longshore_core::view::WorkerView;
use longshore_protocol::capabilities::Capabilities;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The response to `GET /v1/capabilities`.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FleetCapabilities {
    /// The capabilities that all workers have. If they include `source_updates`, a run's sources may have `deltas`,
    /// which are archives of only the changed files.
    pub capabilities: Capabilities,
}

/// The response to `GET /v1/workers`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct WorkerList {
    /// The workers, sorted by id.
    pub workers: Vec<WorkerView>,
    /// Whether workers get secrets and blobs without proving who they are, even though the API requires tokens. See
    /// `--strict-workers`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub trusts_any_worker: bool,
}
