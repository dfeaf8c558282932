//! Jobs: the message that asks a worker to run one attempt of a step.

use indexmap::IndexMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::capabilities::Capabilities;
use crate::capacity::{Size, millicpus};
use crate::features::{Build, Features};
use crate::hashes::{Blob, BlobHash, ImageHash};
use crate::ids::{Attempt, Epoch, ExecutionId, PoolName, RunId, Shard, StepName};
use crate::pull::ImageRules;
pub use crate::resources::Resources;
use crate::snapshot::SnapshotId;

/// Asks a worker to run one attempt. The coordinator sends it to a pool's queue, or to the queue of the worker whose
/// Engine has the parent's files. The worker that receives it answers with [`Accepted`](crate::event::Event::Accepted).
/// A job stays valid when another coordinator takes over (P22).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Job {
    /// The run, for people, labels and `LONGSHORE_RUN`.
    pub run: RunId,
    /// The step's name, for people, labels and `LONGSHORE_STEP`.
    pub step: StepName,
    /// The execution that the attempt belongs to.
    pub execution: ExecutionId,
    /// The number of the attempt within the execution.
    pub attempt: Attempt,
    /// The shard to whose queues the worker sends events and output.
    pub shard: Shard,
    /// The epoch of the leader that dispatched the job. It is used only in logs.
    pub epoch: Epoch,
    /// The tenant to whom the run is charged.
    pub tenant: String,
    /// The command and its settings.
    pub spec: StepSpec,
    /// The files that the command starts from.
    pub base: Base,
    /// What to do with the step's files afterwards.
    #[serde(rename = "keep")]
    pub handover: Handover,
    /// Whether the files are also committed if the command fails, because a clean-up step starts from them. They become
    /// the attempt's ephemeral (temporary) snapshot.
    #[serde(rename = "keep_failed", default, skip_serializing_if = "std::ops::Not::not")]
    pub hands_over_failed: bool,
    /// The capabilities that the run needs, if they go beyond what a worker of 0.2.0 can do (P28).
    #[serde(default, skip_serializing_if = "Capabilities::is_empty")]
    pub needs: Capabilities,
    /// How the worker gets the step's images. Workers before 0.4.0 ignore this.
    #[serde(default, skip_serializing_if = "ImageRules::is_empty")]
    pub images: ImageRules,
    /// When the coordinator dispatched the job, ms since the Unix epoch, for the latency from queue to start.
    pub dispatched_at_ms: u64,
}

/// The files from which a step's container is created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Base {
    /// An image that the Engine has, or pulls from a registry.
    Image {
        /// The image reference as the user wrote it; the worker normalises it.
        reference: String,
        /// The content that the run has resolved the name to (P24). If `reference` has other content on the worker's
        /// Engine, the worker uses [`SnapshotId::of_image`]. If that is missing too, the worker answers with
        /// [`InfraCause::ImageMissing`](crate::outcome::InfraCause::ImageMissing).
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pinned: Option<ImageHash>,
    },
    /// The files of the parent's attempt, on the Engine that the job is sent to. The worker uses the attempt's own
    /// container if it was kept and its settings suit the step (P19), and otherwise the committed snapshot. If both are
    /// gone, it answers with [`InfraCause::SnapshotLost`](crate::outcome::InfraCause::SnapshotLost), and the
    /// coordinator rebuilds the parent (P20).
    Parent {
        /// The parent's execution.
        execution: ExecutionId,
        /// The number of the attempt within the execution.
        attempt: Attempt,
        /// The committed snapshot, as far as the coordinator knows. The worker may have committed a parked container
        /// since, under the attempt's own [`SnapshotId::ephemeral`].
        snapshot: Option<SnapshotId>,
        /// The image that these files started from; `None` if the parent's worker did not report it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        image: Option<ImageHash>,
    },
}

impl Base {
    /// The image that the files start from, if it is known.
    pub fn image(&self) -> Option<ImageHash> {
        match self {
            Self::Image { pinned, .. } => *pinned,
            Self::Parent { image, .. } => *image,
        }
    }
}

/// What the worker does with the files of a step that passed (with `Always`, of every step that ran).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Handover {
    /// No step needs the files: remove the container.
    Nothing,
    /// Park (keep) the container, because one child continues with its files on this host. The worker also commits the
    /// container as an ephemeral snapshot if its checkpoint rule, its limits on parked containers or a missing
    /// supervisor require that.
    Live,
    /// Commit the files under the attempt's ephemeral name ([`SnapshotId::ephemeral`]), for several children or for one
    /// that might be retried. The worker can also keep the container for the first child.
    Snapshot,
    /// Commit the files whatever the command's outcome was (passed, failed, timed out, …), so that people can inspect a
    /// failed step (`snapshot: always`). The snapshot outlives the run. The container is never kept, so a child always
    /// starts from the snapshot.
    Always,
    /// Commit the files under a cache key. If the Engine has that snapshot already, the step passes without running.
    Cached {
        /// See [`SnapshotId::cached`]. The worker adds the hash of the image, which only the Engine knows.
        id: SnapshotId,
    },
}

/// A step after planning: matrix expanded, defaults and environments merged, templates rendered.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StepSpec {
    /// What runs.
    pub command: Command,
    /// The environment of pipeline and step, in order. The worker puts `CI` and `LONGSHORE_*` before it.
    #[serde(default)]
    pub env: IndexMap<String, String>,
    /// The working directory, as an absolute path. It is created if missing. `None` means the image's working
    /// directory.
    #[serde(default)]
    pub workdir: Option<String>,
    /// The user's name or id, optionally with `:group`. `None` means the image's user.
    #[serde(default)]
    pub user: Option<String>,
    /// Directories that are copied into the container before the command runs.
    #[serde(default)]
    pub sources: Vec<Source>,
    /// How long the command may run, ms, counted from its start.
    pub timeout_ms: u64,
    /// The time between TERM and KILL, ms.
    pub grace_ms: u64,
    /// How many bytes of the step's output (both streams) are kept. The rest is only counted (P15). `None`: the
    /// worker's limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output_max: Option<u64>,
    /// Whether the step must never run twice at once (P18). It starts only after the coordinator's `go`, and ends with
    /// its worker's lease.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub exclusive: bool,
    /// Limits of the container.
    #[serde(default)]
    pub resources: Resources,
    /// What the command can reach.
    #[serde(default)]
    pub network: Network,
    /// The workers that may run the step.
    #[serde(default)]
    pub pool: PoolName,
    /// The step's optional features, such as services and outputs.
    #[serde(rename = "extras", default, skip_serializing_if = "Features::is_empty")]
    pub features: Features,
}

impl StepSpec {
    /// The blobs that a worker reads for the step.
    pub fn blobs(&self) -> impl Iterator<Item = &BlobHash> {
        let contexts =
            self.features.builds().flat_map(Build::with_parents).filter_map(|build| Some(&build.blob.as_ref()?.0));
        let inputs = self.features.inputs.iter().map(|input| &input.files.blob);
        let tracked = self.features.tracked_sources.iter().flat_map(|tracked| tracked.blobs());
        self.sources.iter().flat_map(Source::blobs).chain(contexts).chain(inputs).chain(tracked)
    }

    /// Whether the step can reach anything but its own services.
    pub fn has_network(&self) -> bool {
        self.network != Network::None || self.features.egress.is_some()
    }
}

/// A script for a shell, or an argv without one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Command {
    /// The last argument of `shell`: `["/bin/sh", "-e", "-c", script]` by default.
    Script {
        /// The text under `run`.
        script: String,
        /// Program and flags, without the `-c`.
        shell: Vec<String>,
    },
    /// A program and its arguments, executed without a shell.
    Argv(Vec<String>),
}

impl Command {
    /// The argv of the container's process.
    pub fn argv(&self) -> Vec<String> {
        match self {
            Self::Script { script, shell } => shell.iter().cloned().chain(["-c".to_owned(), script.clone()]).collect(),
            Self::Argv(argv) => argv.clone(),
        }
    }
}

/// A directory of the user's, packed once and named after its content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Source {
    /// A deterministic tar in the blob store.
    pub blob: BlobHash,
    /// The size of the tar.
    pub bytes: u64,
    /// The directory in the container that receives the files, as an absolute path. It is created if missing.
    pub target: String,
    /// The list of the tar's entries. It is present only in runs whose cached snapshots may need an update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manifest: Option<Blob>,
    /// What has changed since the tar was packed, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deltas: Vec<Delta>,
}

/// The changes to a directory since it was last packed. A delta never changes an entry's type, for example from file to
/// directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Delta {
    /// A tar of the changed and new entries, with the directories above them.
    pub tar: Blob,
    /// The manifest of that tar, which also names the deleted entries.
    pub manifest: Blob,
}

impl Source {
    /// A source that is one tar.
    pub fn whole((blob, bytes): Blob, target: &str) -> Self {
        Self { blob, bytes, target: target.to_owned(), manifest: None, deltas: Vec::new() }
    }

    /// The tars and manifests of the source's base and deltas.
    pub fn blobs(&self) -> impl Iterator<Item = &BlobHash> {
        let deltas = self.deltas.iter().flat_map(|delta| [&delta.tar, &delta.manifest]);
        std::iter::once(&self.blob).chain(self.manifest.iter().chain(deltas).map(|(hash, _)| hash))
    }
}

/// What a step can reach.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Network {
    /// Only the container's own loopback.
    #[default]
    None,
    /// Whatever the Engine's default bridge allows.
    Bridge,
}

impl Size {
    /// The resources that a step needs: the sum of its own limits and those of its services. A sandbox mostly waits, so
    /// its CPUs do not count.
    pub fn of(step: &StepSpec) -> Self {
        if let Some(sandbox) = &step.features.sandbox {
            return Self { memory_bytes: sandbox.reserved_bytes, ..Self::NONE };
        }
        let of = |resources: &Resources| Self {
            memory_bytes: resources.memory_bytes.unwrap_or(0),
            millicpus: resources.cpus.map_or(0, millicpus),
            gpus: 0,
        };
        let own = Self { gpus: step.features.shape.gpus.into(), ..of(&step.resources) };
        own + step.features.services.iter().map(|service| of(&service.resources)).sum()
    }
}
