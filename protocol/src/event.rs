//! Events: what a worker reports about its attempts.
//!
//! A worker numbers its events, publishes them in order on one channel, and resends them until the broker confirms
//! (P9). The coordinator ignores a number that it has seen. Where one is missing, it asks for [`Event::Records`].

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use crate::ids::AttemptId;

use crate::capabilities::{Capabilities, Capability};
use crate::capacity::Capacity;
use crate::features::{ImageContents, Outputs, ScanResult};
use crate::hashes::ImageHash;
use crate::ids::{DatasetName, EngineId, Incarnation, PoolName, RunId, StepName, WorkerId};
use crate::observed::Observed;
use crate::outcome::Outcome;
use crate::output::Offsets;
use crate::pull::{ImageKey, PullPolicy};
use crate::reuse::ContainerUse;
use crate::secret::PublicKey;
use crate::snapshot::SnapshotId;
use crate::transfer::Transfer;

/// One numbered event. The worker sends it to the event queue of the run's shard, or of shard 0 if it concerns no run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EventMessage {
    /// The sender.
    pub worker: WorkerId,
    /// Identifies this start of the worker process (P10). Events from an earlier start are stale.
    pub incarnation: Incarnation,
    /// Counts the events of one incarnation from 1, without gaps (P9).
    pub number: u64,
    /// What happened.
    pub event: Event,
}

/// What a worker reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Event {
    /// The first event that a worker sends after it starts (P10). The coordinator treats every attempt of this worker
    /// that `records` does not list as lost.
    Hello(Hello),
    /// The worker claims a job. It writes the attempt's record to its disk before it sends this event, and acknowledges
    /// the job once the broker has confirmed the event (P4). The coordinator makes the first sender the owner and
    /// answers every later sender with [`Abandon`](crate::control::Control::Abandon) (P5).
    Accepted(AttemptId),
    /// The command's process has started.
    Started(Started),
    /// The attempt has ended, and none of its processes is alive (P11). The coordinator records the step's final
    /// outcome, or retries the step.
    Finished(Finished),
    /// The response to [`Control::Sync`](crate::control::Control::Sync). It lists the state of every attempt that the
    /// worker has, which makes up for any earlier events that were lost (P9).
    Records {
        /// The current state of every attempt that the worker has.
        records: Vec<AttemptRecord>,
    },
    /// A push or a fetch of a snapshot has ended (P23).
    Transfer(Transfer),
    /// The answer to [`Control::Resolve`](crate::control::Control::Resolve) (P24).
    Resolved {
        /// The run that asked.
        run: RunId,
        /// The image reference as the user wrote it.
        reference: String,
        /// The content hash of the image on the sender's Docker Engine. `None` if the Engine cannot get the image.
        image: Option<ImageHash>,
        /// The image's digest in its registry, if it was pulled from there.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        digest: Option<String>,
        /// The image's id on the sender's Engine.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        id: Option<String>,
        /// Whether the worker has pulled the image itself.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pulled: bool,
        /// The keys of the image's layers, lowest first.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        layers: Vec<ImageKey>,
        /// Whether the registry refused the pull with status 429.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        rate_limited: bool,
    },
    /// The answer to [`Control::Scan`](crate::control::Control::Scan) (P39).
    Scanned {
        /// The data set.
        dataset: DatasetName,
        /// The runs that had asked before this scan began.
        runs: BTreeSet<RunId>,
        /// What the worker has found.
        result: ScanResult,
    },
    /// An attempt has found that the worker's last scan of a data set is outdated (P39).
    DatasetChanged {
        /// The data set.
        dataset: DatasetName,
    },
}

/// What a worker says about itself when it starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Hello {
    /// The Docker Engine that the worker uses.
    pub engine: EngineId,
    /// The pool whose queue the worker consumes, besides its own queue.
    pub pool: PoolName,
    /// How many steps the worker runs at once.
    pub slots: u32,
    /// The worker's version for display, such as `0.3.0+1a2b3c4`. Version 0.2.0 wrongly reports itself as `0.1.0`.
    pub version: String,
    /// The host's name, for display.
    pub host: String,
    /// Whether the worker understands `push`, `fetch`, `resolve` and `evict`. Workers of 0.1.0 do not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub transfers: bool,
    /// The public key with which secrets are encrypted for this worker process (P29). Workers of 0.1.0 have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<PublicKey>,
    /// What the worker can do (P28). Workers before 0.3.0 send no list.
    #[serde(default, skip_serializing_if = "Capabilities::is_empty")]
    pub capabilities: Capabilities,
    /// The resources that the worker has for its steps. Workers before 0.3.0 send none.
    #[serde(default, skip_serializing_if = "Capacity::is_unknown")]
    pub capacity: Capacity,
    /// How long the worker's containers keep running without the worker, in seconds (P17). Workers before 0.3.0 do not
    /// say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub orphan_secs: Option<u64>,
    /// The worker's pull policy for steps that set none. Workers before 0.4.0 have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pull: Option<PullPolicy>,
    /// The shared data sets that the worker offers (P39).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub datasets: BTreeSet<DatasetName>,
    /// The attempts that the worker took over from its previous process, and the ended attempts whose results the
    /// coordinator has not acknowledged yet.
    pub records: Vec<AttemptRecord>,
}

impl Hello {
    /// Returns all of the worker's capabilities. Version 0.2.0 sends no `capabilities` list, so its capabilities are
    /// inferred from the fields `transfers` and `key`.
    pub fn all_capabilities(&self) -> Capabilities {
        let said = self.capabilities.with_if(self.transfers, Capability::Transfers);
        said.with_if(self.key.is_some(), Capability::Features)
    }
}

/// The command's process has started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Started {
    /// The attempt whose command has started.
    pub claim: AttemptId,
    /// The time from the job's delivery to the start of the process.
    pub prepare_ms: u64,
    /// The time from the coordinator's dispatch to the start of the process. It compares the coordinator's clock with
    /// the worker's, and is 0 if clock skew makes the difference negative.
    pub queue_to_start_ms: u64,
    /// The container's name, for people who want to inspect it.
    pub container: String,
}

/// An attempt has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Finished {
    /// The attempt that has ended.
    pub claim: AttemptId,
    /// The attempt's outcome, and where child steps can find its files.
    #[serde(flatten)]
    pub result: AttemptResult,
}

/// The outcome of an attempt, and the snapshot or container in which child steps can find its files. The coordinator's
/// journal stores it unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[expect(clippy::struct_excessive_bools, reason = "independent fields of a message")]
pub struct AttemptResult {
    /// How the attempt ended.
    pub outcome: Outcome,
    /// Whether a cached snapshot was found, so that the command did not run.
    pub cached: bool,
    /// The length of each output stream (P14).
    pub output: Offsets,
    /// The host was restarted during the attempt, so the command may have printed more than `output` counts (P14).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub end_unknown: bool,
    /// The committed snapshot of the attempt's files, if there is one. It is on the sender's Engine.
    pub snapshot: Option<SnapshotId>,
    /// The size of the snapshot's own layer, if the Engine reported it. The scheduler uses this size to estimate the
    /// cost of copying the snapshot to another host (P23).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot_bytes: Option<u64>,
    /// Whether the attempt's container is parked (kept after its command), so that one child on this Engine can
    /// continue in it (P19).
    #[serde(default)]
    pub parked: bool,
    /// How long each phase took.
    pub phases: Phases,
    /// The command's CPU and memory usage, if a supervisor could measure it.
    #[serde(default)]
    pub usage: Option<Usage>,
    /// The image that the attempt's files started from. Older workers send `None`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<ImageHash>,
    /// The content hashes of the step's [service images and build base images](crate::features::Features::other_images)
    /// on the worker's Docker Engine. Older workers send none.
    #[serde(default, skip_serializing_if = "ImageContents::is_empty")]
    pub other_images: ImageContents,
    /// Set if a registry rate-limited a pull (status 429). The value is the image's name as it appears in the job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate_limited_image: Option<Box<str>>,
    /// The step among whose outputs an input was missing, so that the command did not start. The coordinator keeps the
    /// name only for a step of the same data set row, whose answer is then wrong (P32).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lacks_input_from: Option<Box<StepName>>,
    /// Set if a data set row is, or may be, to blame for an `error` or `infra` outcome (P37).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub row_fault: Option<crate::features::RowFault>,
    /// The files and values that the attempt produced, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outputs: Option<Box<Outputs>>,
    /// For a row of a data set: whether its container was reused, and if not, why not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container_use: Option<ContainerUse>,
    /// The resource limits that the attempt hit, and the network hosts that it tried to reach.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed: Option<Box<Observed>>,
    /// The [staged](SnapshotId::staged) snapshot (an image or cached snapshot with sources added) that the attempt
    /// started from. That snapshot is kept for as long as the attempt's run needs it (P27).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub staged: Option<Box<SnapshotId>>,
    /// Whether the cached snapshot may have exchanged layers, so that it does not serve `snapshot: always` as it is.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_be_exchanged: bool,
}

impl AttemptResult {
    /// The result of an attempt whose command did not run: no output and no files.
    pub fn bare(outcome: Outcome) -> Self {
        Self {
            outcome,
            cached: false,
            output: Offsets::default(),
            end_unknown: false,
            snapshot: None,
            snapshot_bytes: None,
            parked: false,
            phases: Phases::default(),
            usage: None,
            image: None,
            other_images: ImageContents::new(),
            rate_limited_image: None,
            lacks_input_from: None,
            row_fault: None,
            outputs: None,
            container_use: None,
            observed: None,
            staged: None,
            may_be_exchanged: false,
        }
    }
}

/// The CPU time and memory that a command and its child processes used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Usage {
    /// CPU time in user mode, ms.
    pub user_ms: u64,
    /// CPU time in the kernel, ms.
    pub system_ms: u64,
    /// The largest resident set of any one process, bytes.
    pub max_rss_bytes: u64,
    /// The peak memory use of all the command's processes and in-memory files together, in bytes. It is sampled at
    /// least every 100 ms. It is `None` if the worker is too old to report it, or if the host has no memory cgroup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peak_memory_bytes: Option<u64>,
}

/// How long each phase of an attempt took.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Phases {
    /// The time to prepare the image, the container and the sources.
    pub prepare_ms: u64,
    /// The time that the command ran.
    pub exec_ms: u64,
    /// The time to commit the snapshot.
    pub snapshot_ms: u64,
}

/// A worker's record of an attempt. It is on the worker's disk until the coordinator sends `settled` (P9).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AttemptRecord {
    /// The attempt that this record describes.
    pub claim: AttemptId,
    /// The attempt's phase.
    pub phase: Phase,
}

/// The phase of an attempt on its worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, strum::IntoStaticStr)]
#[serde(tag = "phase", rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Phase {
    /// The worker has accepted the job and is preparing the container.
    Preparing,
    /// The command runs.
    Running,
    /// The command has ended. The worker commits its container.
    Snapshotting,
    /// The attempt has ended. As far as the worker knows, the coordinator has not acknowledged its result yet.
    Finished(Box<Finished>),
}

impl Phase {
    /// The phase as `longshore workers` shows it.
    pub fn word(&self) -> &'static str {
        self.into()
    }
}
