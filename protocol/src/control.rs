//! Control messages: the coordinator tells a worker the desired state (P22).

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ids::{AttemptId, Epoch, ExecutionId, Incarnation, RunId, WorkerId};
use crate::outcome::CancelledBy;
use crate::output::Offsets;
use crate::pull::ImageRules;
use crate::secret::SecretsAnswer;
use crate::snapshot::SnapshotId;
use crate::transfer::{Fetch, Push};

/// One control message, sent to the worker's own control queue. The worker stores the highest epoch on its disk. It
/// ignores messages of a lower epoch, and those for another incarnation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ControlMessage {
    /// The sender's term.
    pub epoch: Epoch,
    /// The receiver.
    pub worker: WorkerId,
    /// The receiver's incarnation.
    pub incarnation: Incarnation,
    /// What the worker must do.
    pub control: Control,
}

/// What a worker must do. Each message may arrive twice; the second one changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Control {
    /// The worker does not own the attempt, or no longer (P5, P12). It kills the container, deletes record and spool,
    /// and reports nothing.
    Abandon {
        /// Which attempt.
        claim: AttemptId,
    },
    /// The worker owns this exclusive attempt and may start its command (P18). The lease counts from when the worker
    /// sent the `accepted`, `hello` or `records` that this answers; [`VOID_BEFORE_END`] before its end the permission
    /// is void.
    ///
    /// [`VOID_BEFORE_END`]: crate::lease::VOID_BEFORE_END
    Go {
        /// Which attempt.
        claim: AttemptId,
    },
    /// The coordinator received a heartbeat and renewed the worker's lease, counted from when the worker sent it (P18).
    /// The worker extends the timers of these exclusive attempts.
    Heard {
        /// The heartbeat's own [`stamp_ms`](crate::heartbeat::Heartbeat::stamp_ms).
        stamp_ms: u64,
        /// The exclusive attempts that the heartbeat listed and that the worker owns.
        claims: Vec<AttemptId>,
    },
    /// The worker owns this attempt, whose step has secrets (P29). It keeps them in memory only.
    Secrets {
        /// Which attempt.
        claim: AttemptId,
        /// The secrets, or why there are none.
        answer: SecretsAnswer,
        /// There are none because the worker has no pass (P33). One that can get a pass asks again.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        lacks_pass: bool,
    },
    /// The attempt is no longer wanted. The worker ends it (TERM, grace, KILL) and reports `finished` as cancelled. It
    /// ignores this for an attempt that has ended.
    Cancel {
        /// Which attempt.
        claim: AttemptId,
        /// Who or what cancelled it.
        by: CancelledBy,
        /// After a second cancel: what the command has left is not collected.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        at_once: bool,
    },
    /// The coordinator has appended `finished` to its journal and stored the whole log. The worker deletes record and
    /// spool (P9, P14).
    Settled {
        /// Which attempt.
        claim: AttemptId,
    },
    /// An event's number is missing. The worker answers with [`Records`](crate::event::Event::Records) (P9).
    Sync,
    /// Output is missing (P14). The worker sends it again from these offsets on.
    Resend {
        /// Which attempt.
        claim: AttemptId,
        /// How many bytes of each stream the coordinator has, without a gap.
        stored: Offsets,
    },
    /// The coordinator has stored this much of the output (P15). The worker may send more, and frees its spool up to
    /// these offsets. Sent after every [`STORED_EVERY_BYTES`](crate::output::STORED_EVERY_BYTES), at most once a
    /// transaction, and to each new incarnation.
    Stored {
        /// Which attempt.
        claim: AttemptId,
        /// How many bytes of each stream the coordinator has, without a gap.
        stored: Offsets,
    },
    /// No step needs the attempt's files any more. The worker removes its parked container and its ephemeral snapshot.
    /// A container in which a child continues belongs to the child, and stays (P19).
    Release {
        /// Which attempt.
        claim: AttemptId,
    },
    /// No step needs a snapshot any more. The worker removes it.
    RemoveSnapshot {
        /// Which one.
        snapshot: SnapshotId,
    },
    /// Other hosts need a snapshot (P23). The worker answers with [`Transfer`](crate::event::Event::Transfer).
    Push(Push),
    /// Steps that start from a snapshot shall run on this host too (P23). The worker answers likewise.
    Fetch(Fetch),
    /// A run needs to know what an image's name stands for (P24). The worker answers with
    /// [`Resolved`](crate::event::Event::Resolved).
    Resolve {
        /// The run.
        run: RunId,
        /// As the user wrote it.
        reference: String,
        /// Whether to pull the image if the Engine lacks it, or has a copy that `images` does not accept.
        pull: bool,
        /// Which copy of the image the run accepts. Workers before 0.4.0 ignore this.
        #[serde(default, skip_serializing_if = "ImageRules::is_empty")]
        images: ImageRules,
    },
    /// No run needs these of the [`evictable`](crate::heartbeat::Heartbeat::evictable) snapshots (P27). The worker removes
    /// them in this order, until its disk is below the low mark.
    Evict {
        /// Least recently used first.
        snapshots: Vec<SnapshotId>,
    },
    /// An operator drains the worker, or no longer (P30). The worker keeps this on its disk, and its heartbeats say it.
    Drain {
        /// Whether it takes no more jobs.
        draining: bool,
    },
    /// A user waits for a [debug session](crate::debug) (P31). The worker attaches to it over HTTP, which works once.
    Debug {
        /// Its id, which nobody can guess. Its containers are named after it.
        session: ExecutionId,
    },
    /// The coordinator rejects the incarnation, because another one has the same start number and another nonce: a
    /// cloned disk (P10). The worker stops.
    Refused {
        /// For people, with a hint.
        reason: String,
    },
}
