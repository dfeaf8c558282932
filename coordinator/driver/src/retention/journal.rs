//! Finds the blobs and snapshots that a run keeps, by reading its journal.

use std::collections::{BTreeMap, BTreeSet};

use longshore_core::journal::{End, Entry};
use longshore_core::view::RunSummary;
use longshore_pipeline::{PlannedStep, RowId, SourceDir};
use longshore_protocol::event::AttemptResult;
use longshore_protocol::transfer::{Transfer, TransferEnd};
use longshore_protocol::{EngineId, ExecutionId, RunId, SnapshotId, StepName, WorkerId};
use longshore_storage::store::{Store, StoreError};
use longshore_wire::retention::KeptSnapshot;

use super::kept::{KeptRun, Named};
use super::references::References;

/// How many finished data rows are read at a time.
const PAGE_ROWS: u32 = 100;

/// The Docker Engine of each worker that has ever joined.
pub(super) struct Engines(BTreeMap<WorkerId, EngineId>);

impl Engines {
    pub(super) async fn read(store: &dyn Store) -> Result<Self, StoreError> {
        let joined =
            |entry| if let Entry::Joined { worker, hello, .. } = entry { Some((worker, hello.engine)) } else { None };
        Ok(Self(store.journal_of_workers().await?.into_iter().filter_map(|row| joined(row.entry)).collect()))
    }
}

impl KeptRun {
    /// Creates the entry for a run, without any references to blobs or snapshots yet.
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
        let bytes = store.run_bytes(summary.run).await?;
        let entries = store.entries_of(summary.run).await?;
        let mut kept = Self::new(summary, bytes, references);
        let mut named = Named::default();
        kept.add_entries(&entries, engines, &mut named);
        references.add(&kept, named).await?;
        // Read the finished data rows after reading the journal. A row leaves the journal when it finishes (P32). In
        // this order, a row that finishes between the two reads is seen twice instead of being missed.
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
        let id = self.summary.run;
        let mut names = BTreeMap::new();
        let mut ran_on = BTreeMap::new();
        let mut base_bytes = BTreeMap::new();
        // Read the openings of rows first, because they name the steps whose entries a retried row has kept.
        let opening = |entry: &&Entry| matches!(entry, Entry::RowOpened { .. });
        let with_kept = entries.iter().flat_map(|entry| entry.with_kept(0)).map(|(_, entry)| entry);
        for entry in entries.iter().filter(opening).chain(with_kept) {
            match entry {
                Entry::Submitted { run, pipeline, .. } => {
                    names
                        .extend(pipeline.steps.iter().map(|step| (ExecutionId::of_step(*run, &step.name), &step.name)));
                    base_bytes.extend(pipeline.steps.iter().filter_map(|step| Some((&step.name, staged_bytes(step)?))));
                    let sources = pipeline.steps.iter().flat_map(|step| &step.sources);
                    named.blobs.extend(sources.flat_map(SourceDir::blobs).map(|(hash, _)| hash.clone()));
                    named.blobs.extend(pipeline.builds().filter_map(|build| Some(build.blob.clone()?.0)));
                    let mounts = pipeline.steps.iter().flat_map(|step| step.spec.features.volume_mounts());
                    named.blobs.extend(mounts.filter_map(|mount| Some(mount.files.clone()?.0)));
                    named.blobs.extend(pipeline.row_blobs().map(|(hash, _)| hash.clone()));
                    let splits = pipeline.steps.iter().flat_map(|step| &step.spec.features.split);
                    named.blobs.extend(splits.filter_map(|split| Some(split.durations.clone()?.blob)));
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
                    named.blobs.extend(opened.row.file.iter().map(|file| file.blob.clone()));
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
                    if let (Some(staged), Some(engine)) = (&result.staged, ran_on.get(execution).copied().cloned()) {
                        let step = names.get(execution).copied();
                        let bytes = step.and_then(|step| base_bytes.get(step).copied());
                        named.add_staged(
                            staged,
                            KeptSnapshot { run: id, step: step.cloned(), engine, copies: BTreeSet::new(), bytes },
                        );
                    }
                }
                Entry::Reused { execution, shared, .. } => {
                    named.add(id, &shared.result, names.get(execution).copied(), Some(&shared.engine));
                }
                Entry::SnapshotDropped { snapshot, .. } => drop(named.snapshots.remove(snapshot)),
                Entry::CancelAsked { .. }
                | Entry::StepCancelAsked { .. }
                | Entry::ApprovalAsked { .. }
                | Entry::Approved { .. }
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
                | Entry::ClockJumped { .. }
                | Entry::Followed { .. }
                | Entry::Detached { .. }
                | Entry::RowClosed { .. }
                | Entry::RowsReopened { .. } => {}
            }
        }
    }
}

/// Estimates the size of a step's staged snapshot, which is an image or a cached snapshot with the step's sources
/// added. The estimate is the size of the largest source archive that has deltas (archives of later changes). The
/// deltas themselves are small and are ignored.
fn staged_bytes(step: &PlannedStep) -> Option<u64> {
    let with_deltas = step.sources.iter().filter(|source| !source.deltas.is_empty());
    with_deltas.filter_map(|source| Some(source.blob.as_ref()?.1)).max()
}

impl Named {
    fn add(&mut self, run: RunId, result: &AttemptResult, step: Option<&StepName>, engine: Option<&EngineId>) {
        self.blobs.extend(result.outputs.iter().flat_map(|outputs| outputs.blobs()).cloned());
        if let (Some(snapshot), step, Some(engine)) = (result.snapshot.clone(), step.cloned(), engine.cloned()) {
            let kept = KeptSnapshot { run, step, engine, copies: BTreeSet::new(), bytes: result.snapshot_bytes };
            self.snapshots.insert(snapshot, kept);
        }
    }

    /// Records that a host has a staged snapshot: an image or a cached snapshot with sources added. Each host makes its
    /// own copy under the same name (P36).
    fn add_staged(&mut self, id: &SnapshotId, on_host: KeptSnapshot) {
        let engine = on_host.engine.clone();
        let kept = self.snapshots.entry(id.clone()).or_insert(on_host);
        kept.copies.extend((kept.engine != engine).then_some(engine));
    }

    fn add_copy(&mut self, run: RunId, transfer: &Transfer, engine: &EngineId) {
        if let Some(kept) = self.snapshots.get_mut(&transfer.snapshot) {
            kept.copies.insert(engine.clone());
        } else if transfer.snapshot.is_image() {
            let engine = engine.clone();
            let bytes = Some(transfer.bytes);
            let kept = KeptSnapshot { run, step: None, engine, copies: BTreeSet::new(), bytes };
            self.snapshots.insert(transfer.snapshot.clone(), kept);
        }
    }
}
