//! What one run keeps on disks.

use std::collections::{BTreeMap, BTreeSet};

use longshore_core::journal::{End, Entry};
use longshore_core::view::RunSummary;
use longshore_pipeline::RowId;
use longshore_protocol::event::AttemptResult;
use longshore_protocol::transfer::{Transfer, TransferEnd};
use longshore_protocol::{BlobHash, EngineId, ExecutionId, RunId, SnapshotId, StepName, WorkerId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::references::{Reading, References};
use crate::store::{Store, StoreError};

/// Closed rows that are read at a time.
const PAGE_ROWS: u32 = 100;

/// A stored run. Its blobs and snapshots are among the [`References`].
#[derive(Clone, Debug, PartialEq)]
pub struct KeptRun {
    /// The run as it was when this was read.
    pub summary: RunSummary,
    /// The size of its journal entries, views and logs.
    pub bytes: u64,
    /// The keys of its cache directories.
    pub cache_keys: BTreeSet<String>,
    /// The references of the images that it builds.
    pub built_images: BTreeSet<String>,
    pub(super) reading: Reading,
}

/// What some entries of a run name.
#[derive(Debug, Default)]
pub struct Named {
    /// Sources, build contexts, rows and outputs.
    pub blobs: BTreeSet<BlobHash>,
    /// The snapshots that it made or reused, and did not remove.
    pub snapshots: BTreeMap<SnapshotId, KeptSnapshot>,
}

/// Whose files a snapshot holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KeptSnapshot {
    /// The run.
    pub run: RunId,
    /// The step; `None` for a copy of the run's image.
    pub step: Option<StepName>,
    /// The Engine that committed it.
    pub engine: EngineId,
    /// The Engines that fetched it for the run. No heartbeat may have listed those copies yet.
    pub copies: BTreeSet<EngineId>,
    /// The size of its own layer, if that was reported.
    pub bytes: Option<u64>,
}

/// The Engine of each worker that has ever joined.
pub(super) struct Engines(BTreeMap<WorkerId, EngineId>);

impl Engines {
    pub(super) async fn read(store: &dyn Store) -> Result<Self, StoreError> {
        let joined =
            |entry| if let Entry::Joined { worker, hello, .. } = entry { Some((worker, hello.engine)) } else { None };
        Ok(Self(store.journal_of_workers().await?.into_iter().filter_map(|row| joined(row.entry)).collect()))
    }
}

impl KeptRun {
    /// A run that keeps nothing yet.
    pub fn new(summary: RunSummary, bytes: u64, references: &mut References) -> Self {
        let (cache_keys, built_images) = Default::default();
        Self { summary, bytes, cache_keys, built_images, reading: references.new_reading() }
    }

    /// Reads a run's journal.
    pub(super) async fn read(
        store: &dyn Store,
        summary: RunSummary,
        Engines(engines): &Engines,
        references: &mut References,
    ) -> Result<Self, StoreError> {
        let (bytes, entries) = (store.run_bytes(summary.run).await?, store.entries_of(summary.run).await?);
        let (mut kept, mut named) = (Self::new(summary, bytes, references), Named::default());
        kept.add_entries(&entries, engines, &mut named);
        references.add(&kept, named).await?;
        // After the journal: a row that closes meanwhile is then in both, not in neither (P32).
        let steps = entries.iter().find_map(|entry| match entry {
            Entry::Submitted { pipeline, .. } => Some(&pipeline.steps),
            _ => None,
        });
        for head in steps.into_iter().flatten().filter(|step| step.for_each.is_some()) {
            let mut after = RowId::default();
            loop {
                let page = store.rows_keeping(kept.summary.run, &head.name, after, PAGE_ROWS).await?;
                let Some((last, _)) = page.last() else { break };
                after = *last;
                let mut named = Named::default();
                for (_, journal) in page {
                    let entries: Vec<_> = journal.rows()?.into_iter().map(|row| row.entry).collect();
                    kept.add_entries(&entries, engines, &mut named);
                }
                references.add(&kept, named).await?;
            }
        }
        Ok(kept)
    }

    fn add_entries(&mut self, entries: &[Entry], engines: &BTreeMap<WorkerId, EngineId>, named: &mut Named) {
        let (id, mut names, mut ran_on) = (self.summary.run, BTreeMap::new(), BTreeMap::new());
        for entry in entries {
            match entry {
                Entry::Submitted { run, pipeline, .. } => {
                    names
                        .extend(pipeline.steps.iter().map(|step| (ExecutionId::of_step(*run, &step.name), &step.name)));
                    let sources = pipeline.steps.iter().flat_map(|step| &step.sources);
                    named.blobs.extend(sources.filter_map(|source| Some(source.blob.clone()?.0)));
                    named.blobs.extend(pipeline.builds().filter_map(|build| Some(build.blob.clone()?.0)));
                    named.blobs.extend(pipeline.row_blobs().map(|(hash, _)| hash.clone()));
                    let caches = pipeline.steps.iter().flat_map(|step| &step.spec.features.shape.caches);
                    self.cache_keys.extend(caches.map(|cache| cache.key.clone()));
                    self.built_images.extend(pipeline.builds().map(|build| build.reference(&self.summary.tenant)));
                }
                Entry::Evaluated { run, evaluation, .. } => {
                    let instances = evaluation.instances().iter();
                    names.extend(instances.map(|step| (ExecutionId::of_step(*run, &step.name), &step.name)));
                }
                Entry::RowsPrepared { data, .. } => named.blobs.extend(data.blobs().map(|(hash, _)| hash.clone())),
                Entry::RowOpened { opened, .. } => {
                    names.extend(opened.steps.iter().map(|step| (step.execution, &step.name)));
                }
                Entry::RebuildStarted { execution, rebuild, .. } => {
                    names.extend(names.get(execution).map(|name| (*rebuild, *name)));
                }
                Entry::Transferred { worker, transfer, .. } if transfer.end == TransferEnd::Fetched => {
                    if let Some(engine) = engines.get(worker) {
                        named.add_copy(id, transfer, engine);
                    }
                }
                Entry::Accepted { execution, worker, .. } => {
                    ran_on.extend(engines.get(worker).map(|engine| (execution, engine)));
                }
                Entry::Ended { execution, end: End::Finished(result), .. } => {
                    named.add(id, result, names.get(execution).copied(), ran_on.get(execution).copied());
                }
                Entry::Reused { execution, shared, .. } => {
                    named.add(id, &shared.result, names.get(execution).copied(), Some(&shared.engine));
                }
                Entry::SnapshotDropped { snapshot, .. } => drop(named.snapshots.remove(snapshot)),
                Entry::CancelAsked { .. }
                | Entry::StepCancelAsked { .. }
                | Entry::RetryAsked { .. }
                | Entry::EventsProcessed { .. }
                | Entry::Joined { .. }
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
                | Entry::Detached { .. }
                | Entry::RowClosed { .. }
                | Entry::RowsReopened { .. } => {}
            }
        }
    }

    /// When something last happened to it, in milliseconds since the Unix epoch.
    pub fn changed_at_ms(&self) -> u64 {
        self.summary.settled_at_ms.or(self.summary.retried_at_ms).unwrap_or(self.summary.submitted_at_ms)
    }
}

impl Named {
    fn add(&mut self, run: RunId, result: &AttemptResult, step: Option<&StepName>, engine: Option<&EngineId>) {
        self.blobs.extend(result.outputs.iter().flat_map(|outputs| outputs.blobs()).cloned());
        if let (Some(snapshot), step, Some(engine)) = (result.snapshot.clone(), step.cloned(), engine.cloned()) {
            let kept = KeptSnapshot { run, step, engine, copies: BTreeSet::new(), bytes: result.snapshot_bytes };
            self.snapshots.insert(snapshot, kept);
        }
    }

    fn add_copy(&mut self, run: RunId, transfer: &Transfer, engine: &EngineId) {
        if let Some(kept) = self.snapshots.get_mut(&transfer.snapshot) {
            kept.copies.insert(engine.clone());
        } else if transfer.snapshot.is_image() {
            let (engine, bytes) = (engine.clone(), Some(transfer.bytes));
            let kept = KeptSnapshot { run, step: None, engine, copies: BTreeSet::new(), bytes };
            self.snapshots.insert(transfer.snapshot.clone(), kept);
        }
    }
}
