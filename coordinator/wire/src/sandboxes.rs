//! What Longshore adds to E2B's request for a new sandbox, under the key `longshore`.

use std::collections::BTreeMap;
use std::ops::Not;

use longshore_protocol::PoolName;
use longshore_protocol::features::{CacheDir, DatasetMount};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The features that a sandbox shares with steps. Fields that are not set are left out, so that a coordinator of 0.3.0
/// accepts a request that uses none.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Extras {
    /// The main container's memory limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_bytes: Option<u64>,
    /// Whether the main container's memory is only reserved, and its limit is the pool's maximum.
    #[serde(skip_serializing_if = "Not::not")]
    pub grows: bool,
    /// The main container's CPU limit, which may be a fraction.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpus: Option<f64>,
    /// The size of `/dev/shm`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shm_bytes: Option<u64>,
    /// How many of the host's GPUs are reserved.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gpus: Option<u32>,
    /// Replaces the operator's pool for sandboxes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pool: Option<PoolName>,
    /// Directories that stay on the host, and that the tenant's steps share.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub caches: Vec<CacheDir>,
    /// The shared data sets that the main container can read.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub datasets: Vec<DatasetMount>,
    /// Whether the sandbox gets its own Docker Engine.
    #[serde(skip_serializing_if = "Not::not")]
    pub docker: bool,
    /// The image of that Engine.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub docker_image: Option<String>,
    /// Whether the image's `ENTRYPOINT` and `CMD` run in the background.
    #[serde(skip_serializing_if = "Not::not")]
    pub entrypoint: bool,
    /// Services by their names, each as in a compose file. The service `main` replaces the template.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub services: BTreeMap<String, Value>,
    /// The name under which a tar of the project was uploaded, like the files for a template.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
    /// A Dockerfile in the project, which replaces the template. The project is its context.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dockerfile: Option<String>,
    /// A compose file in the project, which replaces the template.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compose: Option<String>,
    /// The compose file's main service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub main: Option<String>,
    /// The variables of the compose file, or the arguments of the Dockerfile.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub variables: BTreeMap<String, String>,
    /// Once the sandbox has started, all of this becomes a template with this name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub save_as: Option<String>,
}
