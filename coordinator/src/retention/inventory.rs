//! What a run keeps on disks.

use std::collections::{BTreeMap, BTreeSet};

use longshore_protocol::event::AttemptResult;
use longshore_protocol::{BlobHash, EngineId, ExecutionId, RunId, SnapshotId, StepName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::core::journal::{End, Entry};
use crate::core::view::RunSummary;
use crate::store::{Store, StoreError};

/// A stored run.
#[derive(Clone, Debug, PartialEq)]
pub struct KeptRun {
    /// The run as it was when this was read.
    pub summary: RunSummary,
    /// The size of its journal entries, views and logs.
    pub bytes: u64,
    /// Its sources, and the layers of its cache records.
    pub blobs: BTreeSet<BlobHash>,
    /// The snapshots that it made or reused, and did not remove.
    pub snapshots: BTreeMap<SnapshotId, KeptSnapshot>,
}

/// Whose files a snapshot holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KeptSnapshot {
    /// The run.
    pub run: RunId,
    /// The step.
    pub step: StepName,
    /// The Engine that committed it.
    pub engine: EngineId,
    /// The size of its own layer, if that was reported.
    pub bytes: Option<u64>,
}

impl KeptRun {
    /// Reads a run's journal.
    pub async fn read(store: &dyn Store, summary: RunSummary) -> Result<Self, StoreError> {
        let (bytes, entries) = (store.run_bytes(summary.run).await?, store.entries_to_recall(summary.run).await?);
        let mut kept = Self { summary, bytes, blobs: BTreeSet::new(), snapshots: BTreeMap::new() };
        let (mut names, mut engines, mut ran_on) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        for (_, entry) in &entries {
            match entry {
                Entry::Submitted { run, pipeline, .. } => {
                    names
                        .extend(pipeline.steps.iter().map(|step| (ExecutionId::of_step(*run, &step.name), &step.name)));
                    let sources = pipeline.steps.iter().flat_map(|step| &step.sources);
                    kept.blobs.extend(sources.filter_map(|source| Some(source.blob.clone()?.0)));
                }
                Entry::RebuildStarted { execution, rebuild, .. } => {
                    names.extend(names.get(execution).map(|name| (*rebuild, *name)))
                }
                Entry::Joined { worker, hello, .. } => drop(engines.insert(worker, &hello.engine)),
                Entry::Accepted { execution, worker, .. } => {
                    ran_on.extend(engines.get(worker).map(|engine| (execution, *engine)))
                }
                Entry::Ended { execution, end: End::Finished(result), .. } => {
                    kept.add(result, names.get(execution).copied(), ran_on.get(execution).copied())
                }
                Entry::Reused { execution, shared, .. } => {
                    kept.add(&shared.result, names.get(execution).copied(), Some(&shared.engine))
                }
                Entry::SnapshotDropped { snapshot, .. } => drop(kept.snapshots.remove(snapshot)),
                Entry::CancelAsked { .. }
                | Entry::StepCancelAsked { .. }
                | Entry::RetryAsked { .. }
                | Entry::EventsProcessed { .. }
                | Entry::WorkerReturned { .. }
                | Entry::LeaseEnded { .. }
                | Entry::Dispatched { .. }
                | Entry::Started { .. }
                | Entry::Ended { .. }
                | Entry::Retried { .. }
                | Entry::Settled { .. }
                | Entry::RunSettled { .. }
                | Entry::LogClosed { .. }
                | Entry::Released { .. }
                | Entry::FilesLost { .. }
                | Entry::Transferred { .. }
                | Entry::ImageResolved { .. }
                | Entry::Followed { .. }
                | Entry::Detached { .. } => {}
            }
        }
        Ok(kept)
    }

    fn add(&mut self, result: &AttemptResult, step: Option<&StepName>, engine: Option<&EngineId>) {
        if let (Some(snapshot), Some(step), Some(engine)) = (result.snapshot.clone(), step.cloned(), engine.cloned()) {
            self.snapshots
                .insert(snapshot, KeptSnapshot { run: self.summary.run, step, engine, bytes: result.snapshot_bytes });
        }
    }

    /// When something last happened to it, in milliseconds since the Unix epoch.
    pub fn changed_at_ms(&self) -> u64 {
        self.summary.settled_at_ms.or(self.summary.retried_at_ms).unwrap_or(self.summary.submitted_at_ms)
    }
}
