//! Jobs: the message that asks a worker to run one attempt of a step.

use indexmap::IndexMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::capabilities::Capabilities;
use crate::capacity::{Size, millicpus};
use crate::features::{Build, Features, StartControl};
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
    /// The run's id, which is used in messages, labels and `LONGSHORE_RUN`.
    pub run: RunId,
    /// The step's name, which is used in messages, labels and `LONGSHORE_STEP`.
    pub step: StepName,
    /// The execution that the attempt belongs to.
    pub execution: ExecutionId,
    /// The number of the attempt within the execution.
    pub attempt: Attempt,
    /// The run's shard. The worker sends events and output to that shard's queues.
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
    /// Whether to commit the container even if the command fails. This is set when a clean-up step starts from this
    /// step's files. The result is the attempt's ephemeral (temporary) snapshot.
    #[serde(rename = "keep_failed", default, skip_serializing_if = "std::ops::Not::not")]
    pub hands_over_failed: bool,
    /// Whether the step's snapshot may have exchanged layers. Otherwise it must be an ordinary image, because a person,
    /// the first step of a row, or a worker that cannot reach those layers will use it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_exchange: bool,
    /// The capabilities that the run needs, if they go beyond what a worker of 0.2.0 can do (P28).
    #[serde(default, skip_serializing_if = "Capabilities::is_empty")]
    pub needs: Capabilities,
    /// How the worker gets the step's images. Workers before 0.4.0 ignore this.
    #[serde(default, skip_serializing_if = "ImageRules::is_empty")]
    pub images: ImageRules,
    /// Set if a row's step has failed to start before (P37). Workers before 0.5.0 ignore this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    pub control: Option<Box<StartControl>>,
    /// How long the worker may hold back output that nobody follows, to send it together with other output (P15). With
    /// 0, all output is sent at once. Workers before 0.5.0 ignore this.
    #[serde(default, skip_serializing_if = "crate::serialize::is_default")]
    pub gather_ms: u64,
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
        /// The content hash of the image that the run has pinned `reference` to (P24). If `reference` points to a
        /// different image on the worker's Docker Engine, the worker looks for a copy under the name
        /// [`SnapshotId::of_image`]. If that is missing too, the worker answers with
        /// [`InfraCause::ImageMissing`](crate::outcome::InfraCause::ImageMissing).
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pinned: Option<ImageHash>,
    },
    /// The step starts from its parent's files, which are on the Docker Engine that receives the job. The worker reuses
    /// the parent's container if it was kept and its settings suit the step (P19). Otherwise it uses the parent's
    /// snapshot. If both are gone, it answers with
    /// [`InfraCause::SnapshotLost`](crate::outcome::InfraCause::SnapshotLost), and the coordinator rebuilds the parent
    /// (P20).
    Parent {
        /// The parent's execution.
        execution: ExecutionId,
        /// The number of the attempt within the execution.
        attempt: Attempt,
        /// The parent's snapshot, if the coordinator knows of one. If the parent's container was kept instead, the
        /// worker may have committed it in the meantime, under the name [`SnapshotId::ephemeral`].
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

/// What the worker does with a step's files after the step has passed. Only `Always` also applies to a step that did
/// not pass.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Handover {
    /// No step needs the files: remove the container.
    Nothing,
    /// Keep the container, so that one child step on this host can continue in it. The worker may still commit a
    /// temporary snapshot: when a checkpoint is due, when it reaches its limits on kept containers, or when the
    /// container has no supervisor.
    Live,
    /// Commit the files as a temporary snapshot ([`SnapshotId::ephemeral`]). This is used if the step has several
    /// children, or one child that might be retried. The worker can also keep the container for the first child.
    Snapshot,
    /// Commit the files whatever the command's outcome was (passed, failed, timed out, …), so that people can inspect a
    /// failed step (`snapshot: always`). The snapshot outlives the run. The container is never kept, so a child always
    /// starts from the snapshot.
    Always,
    /// Commit the files under a cache key. If the Engine has that snapshot already, the step passes without running.
    Cached {
        /// The first part of the snapshot's name, from [`SnapshotId::cached`]. The worker appends the hash of the base
        /// image, which it gets from its Docker Engine.
        id: SnapshotId,
    },
}

/// A step after planning: matrix expanded, defaults and environments merged, templates rendered.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StepSpec {
    /// The command to run.
    pub command: Command,
    /// The environment variables of the pipeline and the step, in order. The worker prepends `CI` and the `LONGSHORE_*`
    /// variables.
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
    /// Whether the step must never run twice at once (P18). Such a step starts only after the coordinator sends a `go`
    /// message, and is stopped if its worker's lease is about to expire.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub exclusive: bool,
    /// Limits of the container.
    #[serde(default)]
    pub resources: Resources,
    /// The command's network access.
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
        let volumes = self.features.volume_mounts().filter_map(|mount| Some(&mount.files.as_ref()?.0));
        self.sources.iter().flat_map(Source::blobs).chain(contexts).chain(inputs).chain(tracked).chain(volumes)
    }

    /// Whether the step has any network access other than to its own services.
    pub fn has_network(&self) -> bool {
        self.network != Network::None || self.features.egress.is_some()
    }
}

/// A script for a shell, or an argv without one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Command {
    /// A script that is passed to `shell` as the last argument. With the default shell, the argv is
    /// `["/bin/sh", "-e", "-c", script]`.
    Script {
        /// The text of the step's `run` key.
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

/// A source directory from the user's machine. It is packed into a tar once, and identified by the tar's hash.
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
    /// The list of the entries in `tar`, plus the entries that were deleted.
    pub manifest: Blob,
}

impl Source {
    /// Creates a source that consists of one complete tar, without deltas.
    pub fn whole(blob: BlobHash, bytes: u64, target: &str) -> Self {
        Self { blob, bytes, target: target.to_owned(), manifest: None, deltas: Vec::new() }
    }

    /// The tars and manifests of the source's base and deltas.
    pub fn blobs(&self) -> impl Iterator<Item = &BlobHash> {
        let deltas = self.deltas.iter().flat_map(|delta| [&delta.tar, &delta.manifest]);
        std::iter::once(&self.blob).chain(self.manifest.iter().chain(deltas).map(|(hash, _)| hash))
    }
}

/// A step's network access.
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
            return Self { memory_bytes: sandbox.reserved_bytes, gpus: step.features.shape.gpus.into(), ..Self::NONE };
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
