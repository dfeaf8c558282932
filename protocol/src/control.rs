//! Control messages: the coordinator tells a worker the desired state (P22).

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ids::{AttemptId, DatasetName, Epoch, ExecutionId, Incarnation, RunId, WorkerId};
use crate::outcome::CancelledBy;
use crate::output::Offsets;
use crate::pull::ImageRules;
use crate::secret::SecretsAnswer;
use crate::snapshot::SnapshotId;
use crate::transfer::{Fetch, Push};

/// One control message, sent to the worker's own control queue. The worker stores on its disk the highest epoch (the
/// leader's sequence number) that it has seen. It ignores messages of a lower epoch, and messages for another
/// incarnation (another start of the worker process).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ControlMessage {
    /// The sender's epoch, a number that grows each time a coordinator becomes the leader.
    pub epoch: Epoch,
    /// The receiver.
    pub worker: WorkerId,
    /// The worker process that the message is meant for. A worker gets a new incarnation each time it starts.
    pub incarnation: Incarnation,
    /// What the worker must do.
    pub control: Control,
}

/// What a worker must do. Every message is idempotent, because it can arrive twice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Control {
    /// The worker does not own the attempt, or no longer owns it (P5, P12). It kills the container, deletes the
    /// attempt's record and buffered output, and reports nothing.
    Abandon {
        /// The attempt to abandon.
        claim: AttemptId,
    },
    /// Permits the worker to start an attempt of an exclusive step (P18). This is a response to the worker's
    /// `accepted`, `hello` or `records` event, and the lease counts from when the worker sent that event. The
    /// permission expires [`VOID_BEFORE_END`] before the lease ends.
    ///
    /// [`VOID_BEFORE_END`]: crate::lease::VOID_BEFORE_END
    Go {
        /// The attempt that may start.
        claim: AttemptId,
    },
    /// Acknowledges a heartbeat. The coordinator has renewed the worker's lease, counted from when the worker sent the
    /// heartbeat (P18). The worker then extends the deadlines of the exclusive attempts in `claims`.
    Heard {
        /// The heartbeat's own [`stamp_ms`](crate::heartbeat::Heartbeat::stamp_ms).
        stamp_ms: u64,
        /// The attempts whose deadlines are extended: each attempt of an exclusive step that the heartbeat listed,
        /// provided that the worker owns it.
        claims: Vec<AttemptId>,
    },
    /// Delivers a step's secrets to the worker that owns the attempt (P29). The worker keeps the secrets in memory
    /// only.
    Secrets {
        /// The attempt that needs the secrets.
        claim: AttemptId,
        /// The secrets, or why there are none.
        answer: SecretsAnswer,
        /// Whether the secrets are withheld because the worker has no pass, the credential that proves its identity
        /// (P33). A worker that can get a pass asks again.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        lacks_pass: bool,
    },
    /// The attempt is no longer wanted. The worker sends TERM, and KILL after the grace period, and reports the attempt
    /// as cancelled. The worker ignores this message for an attempt that has ended.
    Cancel {
        /// The attempt to cancel.
        claim: AttemptId,
        /// Who or what cancelled the attempt.
        by: CancelledBy,
        /// Set after a second cancel. The worker then does not collect what the command has produced.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        at_once: bool,
    },
    /// The coordinator has appended the attempt's `finished` event to its journal and stored the whole log. The worker
    /// deletes the attempt's record and buffered output (P9, P14).
    Settled {
        /// The attempt whose result and log are stored.
        claim: AttemptId,
    },
    /// There is a gap in the sequence numbers of the worker's events. The worker answers with
    /// [`Records`](crate::event::Event::Records) (P9).
    Sync,
    /// The leader holds this version of the worker's [inventory](crate::inventory) (P7). Later heartbeats carry only
    /// the changes since.
    Listed {
        /// The version that a heartbeat has described.
        version: u64,
    },
    /// The leader lacks the lists to which a heartbeat's changes refer (P7). The worker sends a heartbeat at once, and
    /// sends whole lists until it gets [`Listed`](Self::Listed).
    List,
    /// Output is missing (P14). The worker sends it again from these offsets on.
    Resend {
        /// The attempt whose output is missing.
        claim: AttemptId,
        /// How many bytes of each stream the coordinator has, without a gap.
        stored: Offsets,
    },
    /// The coordinator has stored this much of the output (P15). The worker may send more, and deletes its buffered
    /// output up to these offsets. The coordinator sends this message each time it has stored another
    /// [`STORED_EVERY_BYTES`](crate::output::STORED_EVERY_BYTES), but at most once per database transaction. It also
    /// sends the message when the worker has restarted.
    Stored {
        /// The attempt whose output was stored.
        claim: AttemptId,
        /// How many bytes of each stream the coordinator has, without a gap.
        stored: Offsets,
    },
    /// Somebody has begun to follow the attempt's log, or nobody follows it any more (P15). The coordinator sends this
    /// message only if the worker's [output](crate::output::OutputMessage::followed) says that it gathers output.
    Follow {
        /// The attempt whose log it is.
        claim: AttemptId,
        /// Whether the worker sends the attempt's output at once, instead of gathering it.
        followed: bool,
    },
    /// No step needs the attempt's files any more. The worker removes the container and the temporary snapshot that it
    /// kept for the step's children. If a child step has already taken over the container, the container is not removed
    /// (P19).
    Release {
        /// The attempt whose files are released.
        claim: AttemptId,
    },
    /// No step needs a snapshot any more. The worker removes it.
    RemoveSnapshot {
        /// The snapshot to remove.
        snapshot: SnapshotId,
    },
    /// Tells the worker to upload a snapshot, so that other hosts can fetch it (P23). The worker answers with
    /// [`Transfer`](crate::event::Event::Transfer).
    Push(Push),
    /// Tells the worker to fetch a snapshot, so that steps that start from it can run on this host too (P23). The
    /// worker responds with [`Transfer`](crate::event::Event::Transfer).
    Fetch(Fetch),
    /// A run needs to know which image a name resolves to (P24). The worker answers with
    /// [`Resolved`](crate::event::Event::Resolved).
    Resolve {
        /// The run that needs the image.
        run: RunId,
        /// The image reference as the user wrote it.
        reference: String,
        /// Whether to pull the image if the Docker Engine lacks it, or has a copy that `images` does not accept.
        pull: bool,
        /// The run's rules for images, such as its pull policy, which decide whether a local copy is acceptable.
        /// Workers before 0.4.0 ignore this field.
        #[serde(default, skip_serializing_if = "ImageRules::is_empty")]
        images: ImageRules,
    },
    /// A run needs to know which version of a shared data set the worker has (P39). The worker answers with
    /// [`Scanned`](crate::event::Event::Scanned), after a scan that has begun later than this message arrived.
    Scan {
        /// The run that asks.
        run: RunId,
        /// The data set.
        dataset: DatasetName,
    },
    /// No run needs these [`evictable`](crate::heartbeat::Heartbeat::evictable) snapshots (P27). The worker removes
    /// them in this order, until its disk usage is below the low watermark.
    Evict {
        /// The snapshots to remove, least recently used first.
        snapshots: Vec<SnapshotId>,
    },
    /// An operator has started or stopped draining the worker (P30). The worker stores this state on its disk, and
    /// reports it in its heartbeats.
    Drain {
        /// Whether the worker takes no more jobs.
        draining: bool,
    },
    /// A user is waiting for a [debug session](crate::debug) (P31). The worker attaches to the session over HTTP, which
    /// is possible only once.
    Debug {
        /// The session's unguessable id. The session's containers are named after it.
        session: ExecutionId,
    },
    /// The coordinator rejects this worker process, and the worker stops (P10). Another process has reported the same
    /// worker id and start counter with a different random nonce, which indicates that the worker's disk was cloned.
    Refused {
        /// A human-readable reason, with a hint.
        reason: String,
    },
}
