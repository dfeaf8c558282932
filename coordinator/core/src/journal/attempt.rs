//! The types that journal entries use to describe an attempt: which files it starts from, how it ended, and why it is
//! retried.

use longshore_protocol::event::AttemptResult;
use longshore_protocol::job::Base;
use longshore_protocol::output::Offsets;
use longshore_protocol::{Attempt, ExecutionId, SnapshotId, WorkerId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The workers that could have had a step's cached files when the step was dispatched. This is used to explain a cache
/// miss.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CacheLook {
    /// The number of live workers in the step's pool.
    pub asked: u32,
    /// The ids of the pool's first few live workers, so that users recognise the fleet.
    pub named: Vec<WorkerId>,
    /// How many of the pool's live workers had not reported their snapshots yet.
    #[serde(default)]
    pub silent: u32,
    /// The first few workers that had the files.
    pub has: Vec<WorkerId>,
}

/// The files that an attempt starts from. This is a job's [`Base`] without the fields that only the worker needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum JournaledBase {
    /// An image.
    Image {
        /// The image reference as the user wrote it.
        reference: String,
    },
    /// The step's parent's files.
    Parent {
        /// The execution that wrote the files: either the parent step itself, or a later rerun that rebuilt its lost
        /// files.
        execution: ExecutionId,
        /// The attempt that wrote the files.
        attempt: Attempt,
        /// The snapshot of the files, if they were committed.
        snapshot: Option<SnapshotId>,
    },
    /// The parent step's snapshot. This variant is no longer written. It occurs in old journals, from before a child
    /// could reuse its parent's container.
    Snapshot {
        /// The parent's snapshot.
        id: SnapshotId,
    },
}

impl From<&Base> for JournaledBase {
    fn from(base: &Base) -> Self {
        match base.clone() {
            Base::Image { reference, pinned: _ } => Self::Image { reference },
            Base::Parent { execution, attempt, snapshot, image: _ } => Self::Parent { execution, attempt, snapshot },
        }
    }
}

/// How an attempt ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
#[expect(clippy::large_enum_variant, reason = "nearly every end is `Finished`, so a box would save nothing")]
pub enum End {
    /// The attempt's worker reported this result. If no worker could run the attempt, the coordinator created the
    /// result.
    Finished(AttemptResult),
    /// The attempt's worker was lost, or reported that it no longer has the attempt.
    Lost {
        /// The reason, as a message for the user.
        reason: String,
    },
    /// The attempt's job reached no worker (P6), or the step whose result it was waiting to reuse gave no result (P26).
    /// This counts against no retry limit.
    Gone {
        /// The reason, as a message for the user.
        reason: String,
    },
    /// No worker claimed the attempt within its `queue_timeout`.
    Expired {
        /// The reason, as a message for the user that includes a hint.
        reason: String,
    },
    /// A row's step could not start, because one of its expressions cannot use what the row gave it: a value of an
    /// earlier step, or a field. This counts as a wrong answer (P37). Added in format 12.
    Unanswered {
        /// The reason, as a message for the user.
        reason: String,
    },
    /// The attempt was cancelled before a worker claimed it, or while it was waiting to reuse another step's result.
    Withdrawn,
}

/// Why a step gets another attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum RetryCause {
    /// The infrastructure failed. This counts against the limit on infrastructure retries.
    Infra,
    /// The job reached no worker. This counts against no retry limit (P6).
    Gone,
    /// The step failed. This counts against the user's `retry` rule.
    User,
    /// The parent step's files were missing on the worker that got the job. This counts against no retry limit (P20).
    Lineage,
    /// The step's worker shut down. This counts against no retry limit.
    HandedBack,
    /// The step is exclusive, and never began because the coordinator's permission to start (`go`) did not come in
    /// time. This counts against no retry limit (P18).
    GoVoid,
    /// A registry refused a pull with status 429. This counts against no retry limit (P24).
    RateLimited,
    /// A row's step did not start on the row's files, and is tried once more with a control. This counts against no
    /// retry limit (P37). Added in format 13.
    Control,
}

/// What is missing at a log's end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum LogGap {
    /// Nothing is missing.
    None,
    /// Some bytes are missing, compared with the length that the worker reported in `finished`.
    Bytes {
        /// The number of missing bytes in each stream.
        missing: Offsets,
    },
    /// Unknown: the worker was lost before it reported `finished`, or its host was restarted during the attempt.
    EndUnknown,
}
