//! The settings that are fixed when a step's container is created, such as its mounts, ulimits and GPUs.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{CacheDir, DatasetMount};
use crate::serialize::is_default;

/// The settings of a container that cannot be changed once it exists. Only steps with equal settings share a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Shape {
    /// Directories that stay on the host between runs.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub caches: Vec<CacheDir>,
    /// The host's shared data sets that the container can read.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub datasets: Vec<DatasetMount>,
    /// The size of `/dev/shm`. `None` means the Docker Engine's default, 64 MiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shm_bytes: Option<u64>,
    /// Directories in memory, each with its size in bytes.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub tmpfs: BTreeMap<String, u64>,
    /// The tmpfs mounts that are `noexec`, which is the default in a compose file.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub noexec: Vec<String>,
    /// Limits by their names in `setrlimit(2)`, such as `nofile`. Each value sets both the soft and the hard limit, and
    /// -1 means unlimited.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub ulimits: BTreeMap<String, i64>,
    /// How many of the host's GPUs are reserved for the step.
    #[serde(skip_serializing_if = "is_default")]
    pub gpus: u32,
    /// Whether the container's processes may gain privileges, as `sudo` does.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub sudo: bool,
}

impl Shape {
    /// The mount points of the container's caches, data sets and tmpfs directories.
    pub fn mount_points(&self) -> impl Iterator<Item = &String> {
        self.host_mount_points().chain(self.tmpfs.keys())
    }

    /// The mount points of the directories that outlive the container. No source file is written into them.
    pub fn host_mount_points(&self) -> impl Iterator<Item = &String> {
        self.caches.iter().map(|cache| &cache.path).chain(self.datasets.iter().map(|dataset| &dataset.path))
    }

    /// Whether a data set may have any version. Nothing then shows that the operator has replaced its directory, while
    /// an older container still has the former one mounted.
    pub fn has_unpinned_dataset(&self) -> bool {
        self.datasets.iter().any(|dataset| dataset.version.is_none())
    }

    /// Whether all settings have their default values.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
