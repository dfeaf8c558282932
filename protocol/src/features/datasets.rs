//! Shared data sets: directories of a host that steps mount by name, read-only (P39).

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::hashes::BlobHash;
use crate::ids::DatasetName;

/// A shared data set in a step's container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DatasetMount {
    /// The name that the operator has given to the data set.
    pub name: DatasetName,
    /// The absolute path of the directory in the container.
    pub path: String,
    /// The version that the step must read. `None` accepts whatever the host has. The coordinator sets this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    pub version: Option<DatasetVersion>,
    /// The host's copy. The worker sets this field in its own copy of the step, and ignores what a message says.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    pub source: Option<DatasetSource>,
}

impl DatasetMount {
    /// Mounts a data set at `path`, or else at `/data/NAME`.
    pub fn new(name: DatasetName, path: Option<String>) -> Self {
        Self { path: path.unwrap_or_else(|| format!("/data/{name}")), name, version: None, source: None }
    }
}

/// One host's copy of a data set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatasetSource {
    /// The directory on the host.
    pub dir: PathBuf,
    /// The hash of the files' metadata while they had the step's version. Every change of a file gives another stamp,
    /// even a change that is undone. `None` if the step needs no particular version, or the host does not have it.
    pub stamp: Option<BlobHash>,
}

/// The hash of a data set's names, contents, owners and permissions. Equal copies have the same version on all hosts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct DatasetVersion(pub BlobHash);

impl DatasetVersion {
    /// The first digits, for people.
    pub fn short(&self) -> &str {
        &self.0.as_str()[..12]
    }
}

/// What a worker has found in the directory of a data set.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ScanResult {
    /// The files have this version.
    Version(DatasetVersion),
    /// The directory cannot be used, for this reason.
    Unusable(String),
}
