//! Images that workers build.

use std::collections::BTreeMap;
use std::ops::Not;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::hashes::{BlobHash, ImageHash};

/// An image that the worker builds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Build {
    /// The directory on the submitter's machine, relative to the pipeline file.
    pub path: String,
    /// The packed directory and its size. `None` until the submitter has uploaded it.
    #[serde(default)]
    pub blob: Option<(BlobHash, u64)>,
    /// The hash of its files without their times. `None` likewise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content: Option<BlobHash>,
    /// The Dockerfile, relative to the directory; once that is packed, its name in the pack.
    pub file: String,
    /// Values of its `ARG`s.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub args: BTreeMap<String, String>,
    /// The stage to build. `None`: the last one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    /// What the pipeline calls it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The other builds of the pipeline that its Dockerfile names. The submitter fills this.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub from: Vec<Build>,
    /// The other images that it and they name. The submitter fills this; one of 0.2.0 does not.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub bases: Vec<String>,
    /// Whether each worker builds it again for this run, without `BuildKit`'s cache. The coordinator fills this.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub no_cache: bool,
}

/// What some names of images stand for.
pub type ImageContents = BTreeMap<String, ImageHash>;

impl Build {
    /// The repository of built images.
    pub const REPOSITORY: &str = "longshore/built";

    /// Most builds that one begins with, directly or not. Each job has them all.
    pub const FROM_MAX: usize = 16;

    /// It and all that it begins with, these first.
    pub fn with_parents(&self) -> Vec<&Self> {
        self.from.iter().flat_map(Self::with_parents).chain([self]).collect()
    }

    /// Stands for the image in cache keys: equal for equal builds of one tenant, on every host.
    pub fn hash(&self, tenant: &str) -> ImageHash {
        let content = self.content.as_ref().or(self.blob.as_ref().map(|(hash, _)| hash));
        let description = (tenant, content, &self.file, &self.args, &self.target);
        let mut bytes = serde_json::to_vec(&description).expect("a record of texts is JSON");
        for parent in &self.from {
            bytes.extend(format!("\0{}\0{}", parent.name.as_deref().unwrap_or_default(), parent.hash(tenant)).bytes());
        }
        ImageHash::of(&bytes)
    }

    /// How the image's name begins on every Engine that has built it.
    pub fn reference(&self, tenant: &str) -> String {
        format!("{}:{}", Self::REPOSITORY, self.hash(tenant))
    }

    /// The whole name, where its bases are among these images.
    pub fn reference_on(&self, tenant: &str, images: &ImageContents) -> String {
        let bases: Vec<_> = self.bases.iter().map(|name| images.get(name)).collect();
        if bases.is_empty() {
            return self.reference(tenant);
        }
        let bases = ImageHash::of(&serde_json::to_vec(&bases).expect("a list of hashes is JSON"));
        format!("{}-{bases}", self.reference(tenant))
    }
}
