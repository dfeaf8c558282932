//! Pull policies, which decide when a worker pulls an image, and the pinning of each image name to one image for a
//! whole run (P24).

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::hashes::ImageHash;

/// The registry that Docker uses when an image reference does not name one.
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
    /// The image that each name is pinned to for this run.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub pinned: BTreeMap<String, PinnedImage>,
    /// The image names that the run failed to resolve. Even if the worker finds an image under such a name, the step
    /// must not use it.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unresolved: BTreeSet<String>,
}

impl ImageRules {
    /// Whether no rule is set, so that the worker uses its own defaults.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The exact image that a name is pinned to for the duration of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PinnedImage {
    /// Longshore's own hash of the image's layers and configuration, which is the same on every Docker Engine.
    pub image: ImageHash,
    /// The image's registry digest, with which it can still be pulled after the tag has moved.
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

/// Adds a digest to a reference that has none. The tag stays, for people to read.
pub fn with_digest(image: &str, digest: &str) -> String {
    match image.rsplit('/').next() {
        Some(last) if last.contains('@') => image.to_owned(),
        Some(last) if last.contains(':') => format!("{image}@{digest}"),
        _ => format!("{image}:latest@{digest}"),
    }
}

/// A short name for an image reference. All spellings of a reference have the same key. Keys only guide placement, so
/// a collision does no harm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct ImageKey(u32);

impl ImageKey {
    /// The key of a reference.
    pub fn of(reference: &str) -> Self {
        let (registry, path) = split_registry(reference);
        let path = path.trim_start_matches("library/").trim_end_matches(":latest");
        Self::of_text(&format!("{registry}/{path}"))
    }

    /// The key of all images whose names differ only in their tag or in a number at the end, as those of an
    /// evaluation's tasks for one project do.
    pub fn of_family(reference: &str) -> Self {
        let (registry, path) = split_registry(reference);
        let repository = path.split([':', '@']).next().unwrap_or(path).trim_start_matches("library/");
        Self::of_text(&format!("{registry}/{}*", repository.trim_end_matches(|it: char| it.is_ascii_digit())))
    }

    /// The key of a text that has only one spelling, such as a layer's digest.
    pub fn of_text(text: &str) -> Self {
        let [a, b, c, d, ..] = *blake3::hash(text.as_bytes()).as_bytes();
        Self(u32::from_le_bytes([a, b, c, d]))
    }
}
