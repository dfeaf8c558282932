//! When a worker asks a registry for an image, and which content the image's name has in a run (P24).

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::hashes::ImageHash;

/// Docker's registry for references that name none.
pub const DEFAULT_REGISTRY: &str = "docker.io";

/// When an image is pulled. Policies are ordered from the strictest to the most lenient.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PullPolicy {
    /// Pull once for each run.
    Always,
    /// Pull when the worker's last pull was at least this many milliseconds ago.
    OlderThanMs(u64),
    /// Pull only when the Engine lacks the image.
    Missing,
}

/// How a worker gets the images of one run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ImageRules {
    /// The pull policy. `None` means the worker's default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<PullPolicy>,
    /// Whether the pipeline itself asks for a pull. A failed pull is then an error even if the Engine has an older
    /// copy.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub required: bool,
    /// The names that the run has resolved.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub pinned: BTreeMap<String, PinnedImage>,
    /// The names for which the run has found no image. If the worker finds one, the step must not run on it.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unresolved: BTreeSet<String>,
}

impl ImageRules {
    /// Whether the rules leave everything to the worker.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The content that an image's name has in a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PinnedImage {
    /// The hash of the content.
    pub image: ImageHash,
    /// The digest by which the registry serves this content, even after the tag has moved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// The image's id on the Docker Engine that resolved it. The id stays valid when a new build takes over the name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
}

/// Splits an image reference into its registry and the rest. By Docker's rule, the first part is a host if it has a
/// dot, a colon or a capital, or is `localhost`.
pub fn split_registry(reference: &str) -> (&str, &str) {
    let is_host = |part: &str| {
        part == "localhost" || part.contains(['.', ':']) || part.bytes().any(|byte| byte.is_ascii_uppercase())
    };
    match reference.split_once('/') {
        Some(("index.docker.io", path)) => (DEFAULT_REGISTRY, path),
        Some((host, path)) if is_host(host) => (host, path),
        _ => (DEFAULT_REGISTRY, reference),
    }
}
