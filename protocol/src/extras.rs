//! What a step has beside its command: files and values that go in and out, secrets, services and caches.
//!
//! Workers of 0.1.0 know none of this and would ignore it, so they never get such a job (P28).

use std::collections::BTreeMap;
use std::ops::Not;

use indexmap::IndexMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::hashes::{BlobHash, ImageHash};
use crate::ids::StepName;
use crate::resources::Resources;

/// Most bytes of a step's values. They travel in `finished`, and stay in the coordinator's memory with their run.
pub const VALUES_BYTES_MAX: usize = 128 * 1024;

/// The variable with the path of the file to which a command appends its values.
pub const VALUES_VARIABLE: &str = "LONGSHORE_OUTPUT";

/// Most bytes of a step's summary: some dozens of screens.
pub const SUMMARY_BYTES_MAX: usize = 256 * 1024;

/// The variable with the path of the file to which a command appends its summary.
pub const SUMMARY_VARIABLE: &str = "LONGSHORE_SUMMARY";

/// The directory among a step's outputs that has the logs of its services.
pub const SERVICE_LOGS_DIR: &str = ".services";

/// What a step has beside its command.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Extras {
    /// Patterns of the files that it hands out, relative to its working directory or absolute.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub outputs: Vec<String>,
    /// Whether its values are read.
    #[serde(skip_serializing_if = "Not::not")]
    pub values: bool,
    /// Whether its command names [`SUMMARY_VARIABLE`]. With a supervisor every step may write a summary.
    #[serde(skip_serializing_if = "Not::not")]
    pub summary: bool,
    /// Outputs of other steps, put into its container after the sources. The coordinator fills this.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub inputs: Vec<Input>,
    /// Where its parent had a cache or a tmpfs, and it has none. The coordinator fills this.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unmounted: Vec<String>,
    /// The names of its secrets. The values come in [`Control::Secrets`](crate::control::Control::Secrets).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub secrets: Vec<SecretUse>,
    /// Containers that run beside it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<Service>,
    /// How its image is built, if it is not pulled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub build: Option<Box<Build>>,
    /// Whether the command is passed to the image's entrypoint. An empty command is then the image's own.
    #[serde(skip_serializing_if = "Not::not")]
    pub entrypoint: bool,
    /// What its container is created with.
    #[serde(skip_serializing_if = "Shape::is_empty")]
    pub shape: Shape,
}

impl Extras {
    /// Whether a worker of 0.1.0 can run the step.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The images that the step and its services build.
    pub fn builds(&self) -> impl Iterator<Item = &Build> {
        self.build.iter().chain(self.services.iter().flat_map(|service| &service.build)).map(|build| &**build)
    }

    /// The names of the images that decide its result beside the one that it starts from: those of its services, and
    /// the bases of its builds.
    pub fn other_images(&self) -> impl Iterator<Item = &String> {
        let pulled = self.services.iter().filter(|service| service.build.is_none()).map(|service| &service.image);
        pulled.chain(self.builds().flat_map(|build| &build.bases))
    }

    /// As [`builds`](Self::builds).
    pub fn builds_mut(&mut self) -> impl Iterator<Item = &mut Build> {
        let of_services = self.services.iter_mut().flat_map(|service| &mut service.build);
        self.build.iter_mut().chain(of_services).map(|build| &mut **build)
    }

    /// Whether the step can run in a container that was made for another one, and the reverse. Services have their
    /// names in the container's `/etc/hosts`.
    pub fn shares_containers(&self) -> bool {
        self.services.is_empty()
    }
}

/// The settings of a container that cannot be changed once it exists. Only steps with equal ones share a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Shape {
    /// Directories that stay on the host between runs.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub caches: Vec<CacheDir>,
    /// The size of `/dev/shm`. `None`: the Engine's, 64 MiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shm_bytes: Option<u64>,
    /// Directories in memory, each with its size in bytes.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub tmpfs: BTreeMap<String, u64>,
    /// Limits by their names in `setrlimit(2)`, such as `nofile`: soft and hard alike, -1 for none.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub ulimits: BTreeMap<String, i64>,
}

impl Shape {
    /// Where it has its caches and its directories in memory.
    pub fn mount_points(&self) -> impl Iterator<Item = &String> {
        self.caches.iter().map(|cache| &cache.path).chain(self.tmpfs.keys())
    }

    /// Whether the container is a plain one.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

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

/// Files that another step handed out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Input {
    /// That step, for messages.
    pub from: StepName,
    /// Its outputs.
    pub files: OutputFiles,
    /// The file or directory among them; empty for all.
    pub path: String,
    /// The directory in the container that receives the file, or the directory's content.
    pub target: String,
    /// Whether `path` may be missing, because that step did not pass.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub optional: bool,
}

/// What an attempt handed out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Outputs {
    /// Its files. They are in the blob store before this is reported.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub files: Option<OutputFiles>,
    /// Its values, at most [`VALUES_BYTES_MAX`].
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub values: BTreeMap<String, String>,
    /// The blob with its summary: Markdown in UTF-8, from at most [`SUMMARY_BYTES_MAX`] that the command wrote.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub summary: Option<BlobHash>,
}

impl Outputs {
    /// The blobs that it names.
    pub fn blobs(&self) -> impl Iterator<Item = &BlobHash> {
        self.files.iter().map(|files| &files.blob).chain(&self.summary)
    }
}

/// A tar without times and owners, so that equal files have the same hash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OutputFiles {
    /// Its name in the blob store.
    pub blob: BlobHash,
    /// Its size.
    pub bytes: u64,
    /// How many files and links it has.
    pub files: u64,
}

/// A secret that a step gets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SecretUse {
    /// Its name among the tenant's secrets, and that of the variable unless there is a `file`.
    pub name: String,
    /// The absolute path at which the command reads it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
}

/// A container beside a step. It shares the step's network, in which its name is `127.0.0.1`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Service {
    /// A host name.
    pub name: String,
    /// As the user wrote it, or the [name](Build::reference) of `build`.
    pub image: String,
    /// How its image is built, if it is not pulled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub build: Option<Box<Build>>,
    /// Replaces the image's command, not its entrypoint. Empty: the image's.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub command: Vec<String>,
    /// Added to the image's environment.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub env: IndexMap<String, String>,
    /// What must answer before the step's command starts. `None`: nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probe: Option<Probe>,
    /// How long that may take, ms.
    pub ready_timeout_ms: u64,
    /// Its limits.
    #[serde(default)]
    pub resources: Resources,
    /// Its other settings. It has no caches.
    #[serde(default, skip_serializing_if = "Shape::is_empty")]
    pub shape: Shape,
    /// Whether it has all rights on its host. Only workers that allow it start such a service.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub privileged: bool,
}

/// How a service shows that it is ready.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Probe {
    /// This program exits with 0 in the service's container.
    Command(Vec<String>),
    /// This TCP port accepts a connection.
    Port(u16),
    /// A `GET` is answered with a status below 400.
    Http {
        /// The TCP port.
        port: u16,
        /// From the first `/` on.
        path: String,
    },
}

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
