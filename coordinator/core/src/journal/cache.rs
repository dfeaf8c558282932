//! The data that steps with the same cache key share: their image (P24) and their results (P25, P26).

use longshore_protocol::cache::RecipeHash;
use longshore_protocol::event::{AttemptId, AttemptResult};
use longshore_protocol::job::Source;
use longshore_protocol::transfer::Location;
use longshore_protocol::{
    Blob, BlobHash, EngineId, ExecutionId, ImageHash, PoolName, RunId, SnapshotId, StepName, WorkerId,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An image as a pipeline names it. Pools may have different CPU architectures, so one name may mean a different image
/// in each pool.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ImageName {
    /// The image reference as the user wrote it.
    pub reference: String,
    /// The pool of the steps that start from the image.
    pub pool: PoolName,
}

/// The image content that an [`ImageName`] was resolved to in one run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResolvedImage {
    /// The image's content.
    pub image: ImageHash,
    /// An Engine that has the image.
    pub engine: EngineId,
    /// The image's digest in its registry, if it came from one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// The image's id on the Docker Engine that resolved it. The id stays valid when a new build takes over the name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// Whether the worker has pulled the image itself.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pulled: bool,
}

/// A key that identifies everything that determines a step's result, including the tenant. It consists of hex digits
/// and one `-`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, derive_more::Display)]
#[serde(transparent)]
pub struct CacheKey(String);

impl CacheKey {
    /// Builds a key from a step's recipe (the hash of everything except the image) and the image that its files start
    /// from.
    pub fn new(recipe: &RecipeHash, image: ImageHash) -> Self {
        Self(format!("{recipe}-{image}"))
    }
}

/// The step that actually ran the command whose result other steps reuse.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Origin {
    /// The step's run, which may be deleted by now.
    pub run: RunId,
    /// The step's name.
    pub step: StepName,
    /// When the step was dispatched, in milliseconds since the Unix epoch.
    pub at_ms: u64,
}

/// A result that another step can reuse, and the place where its snapshot was committed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedResult {
    /// The result, without the fields that apply only to the step that ran: container, times and usage.
    pub result: AttemptResult,
    /// The Docker Engine on which the snapshot was committed.
    pub engine: EngineId,
    /// The worker that produced the result.
    pub worker: WorkerId,
    /// The hash of the source files in the snapshot. Set only if snapshots with the same cache key can have different
    /// sources (P36). Records written before format 12 lack this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sources: Option<BlobHash>,
    /// Whether this result comes from retrying a data set row that had failed. It is cached so that summaries can still
    /// report the retry after a cache hit.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tried_again: bool,
}

/// Asks whether a cached snapshot can be [updated](longshore_protocol::sources::Update) to the sources of a step (P36).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Comparison {
    /// The step's run.
    pub run: RunId,
    /// The step.
    pub execution: ExecutionId,
    /// The snapshot's survey, which lists the sources that it was made with and the paths that steps changed.
    pub survey: Blob,
    /// The sources of the step's ancestors and its own.
    pub sources: Vec<Source>,
}

/// The record that is stored under a cache key. It is deleted together with the run that has its log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CacheRecord {
    /// The key.
    pub key: CacheKey,
    /// The step that ran the command.
    pub origin: Origin,
    /// When the record was made, in milliseconds since the Unix epoch.
    pub made_at_ms: u64,
    /// The cached result. This is a pass, or a data set row's failure that the infrastructure did not cause.
    pub shared: SharedResult,
    /// The attempt with the newest complete copy of the log. The record is deleted with that attempt's run. Each cache
    /// hit updates this field, so a record that is in use outlives the run that made it.
    pub log: AttemptId,
    /// Where the result's snapshot was uploaded. Set only once another host has needed the snapshot.
    pub pushed: Option<Location>,
}

/// A change that the core wants to make to a cache record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CacheChange {
    /// A step passed or a row failed, and its log is complete. Replaces an earlier record.
    Made(Box<CacheRecord>),
    /// A step that reused this result has its own copy of the log now.
    Used(Origin, AttemptId),
    /// The lost files of this result were rebuilt (P20).
    Rebuilt(Origin, Box<SharedResult>),
    /// This snapshot was pushed.
    Pushed(SnapshotId, Location),
}

impl CacheChange {
    /// The record after this change. `None` means no change, because the record is missing or now has a different
    /// result.
    pub fn apply(self, record: Option<CacheRecord>) -> Option<CacheRecord> {
        match self {
            Self::Made(record) => Some(*record),
            Self::Used(origin, log) => Some(CacheRecord { log, ..record.filter(|record| record.origin == origin)? }),
            Self::Rebuilt(origin, mut shared) => {
                let record = record.filter(|record| record.origin == origin)?;
                shared.tried_again = record.shared.tried_again;
                shared.result.output = record.shared.result.output;
                // Keep the step's original outputs. Take the survey (the list of sources and changed paths) from the
                // rebuild, because it describes the snapshot.
                let mut outputs = record.shared.result.outputs.clone().unwrap_or_default();
                outputs.survey = shared.result.outputs.take().and_then(|rebuilt| rebuilt.survey);
                shared.result.outputs = (outputs != Box::default()).then_some(outputs);
                Some(CacheRecord { shared: *shared, pushed: None, ..record })
            }
            Self::Pushed(snapshot, to) => {
                let record = record.filter(|record| record.shared.result.snapshot.as_ref() == Some(&snapshot))?;
                Some(CacheRecord { pushed: Some(to), ..record })
            }
        }
    }
}
