//! Images that workers build.

use std::collections::BTreeMap;
use std::ops::Not;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::dockerfile::PlatformBase;
use crate::hashes::{BlobHash, ImageHash};

/// An image that the worker builds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Build {
    /// The directory on the submitter's machine, relative to the pipeline file.
    pub path: String,
    /// The packed directory and its size. `None` until the submitter has uploaded it.
    #[serde(default)]
    pub blob: Option<(BlobHash, u64)>,
    /// The hash of the directory's files without their timestamps. `None` until the submitter has uploaded the
    /// directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content: Option<BlobHash>,
    /// The Dockerfile's path, relative to the directory. Once the directory is packed, this is the Dockerfile's name in
    /// the tar.
    pub file: String,
    /// Values of the Dockerfile's `ARG`s.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub args: BTreeMap<String, String>,
    /// The stage to build. `None`: the last one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    /// The name that the pipeline gives to the built image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The pipeline's other built images that this Dockerfile refers to. The client that submits the run sets this
    /// field.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub from: Vec<Build>,
    /// The external images (those that the pipeline does not build) that this build and the builds in `from` refer to.
    /// The client that submits the run sets this field, but a 0.2.0 client leaves it empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub bases: Vec<String>,
    /// Whether each worker builds the image again for this run, without `BuildKit`'s cache. The coordinator sets this
    /// field.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub no_cache: bool,
}

/// Maps image names to the hashes of the images that they resolve to.
pub type ImageContents = BTreeMap<String, ImageHash>;

impl Build {
    /// The repository of built images.
    pub const REPOSITORY: &str = "longshore/built";

    /// The maximum number of builds that one build is based on, directly or indirectly. The number is limited because a
    /// job includes the definitions of all those builds.
    pub const FROM_MAX: usize = 16;

    /// All builds that this build is based on, followed by the build itself.
    pub fn with_parents(&self) -> Vec<&Self> {
        self.from.iter().flat_map(Self::with_parents).chain([self]).collect()
    }

    /// The hash that represents the image in cache keys. Identical builds of one tenant have the same hash on every
    /// host.
    pub fn hash(&self, tenant: &str) -> ImageHash {
        let content = self.content.as_ref().or(self.blob.as_ref().map(|(hash, _)| hash));
        let description = (tenant, content, &self.file, &self.args, &self.target);
        let mut bytes = serde_json::to_vec(&description).expect("a record of texts is JSON");
        for parent in &self.from {
            bytes.extend(format!("\0{}\0{}", parent.name.as_deref().unwrap_or_default(), parent.hash(tenant)).bytes());
        }
        ImageHash::of(&bytes)
    }

    /// The prefix of the image's name on every Docker Engine that has built it.
    pub fn reference(&self, tenant: &str) -> String {
        format!("{}:{}", Self::REPOSITORY, self.hash(tenant))
    }

    /// The built image's full name, which depends on what its base images resolve to in `images`.
    pub fn reference_on(&self, tenant: &str, images: &ImageContents) -> String {
        let of_triggers = |name: &String| images.get(&PlatformBase::unknown_images(name).to_string()).map(Some);
        let named = self.bases.iter().map(|name| images.get(name));
        let bases: Vec<_> = named.chain(self.bases.iter().filter_map(of_triggers)).collect();
        if bases.is_empty() {
            return self.reference(tenant);
        }
        let bases = ImageHash::of(&serde_json::to_vec(&bases).expect("a list of hashes is JSON"));
        format!("{}-{bases}", self.reference(tenant))
    }
}
