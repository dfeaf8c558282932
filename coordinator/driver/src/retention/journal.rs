//! Finds the blobs and snapshots that a run keeps, by reading its journal.

use std::collections::{BTreeMap, BTreeSet};

use longshore_core::journal::{End, Entry};
use longshore_core::view::RunSummary;
use longshore_pipeline::{Pipeline, PlannedStep, RowId, SourceDir};
use longshore_protocol::event::AttemptResult;
use longshore_protocol::transfer::{Transfer, TransferEnd};
use longshore_protocol::{EngineId, ExecutionId, RunId, SnapshotId, StepName, WorkerId};
use longshore_storage::store::recover::JournalRow;
use longshore_storage::store::workers::{WorkerEntries, workers_named_in};
use longshore_storage::store::{Store, StoreError};
use longshore_wire::retention::KeptSnapshot;

use super::kept::{KeptRun, Named};
use super::references::References;

/// How many finished data rows are read at a time.
const PAGE_ROWS: u32 = 100;

/// The Docker Engines of the workers that have been looked up. A worker that has never joined has none.
#[derive(Default)]
pub(super) struct Engines(BTreeMap<WorkerId, Option<EngineId>>);

impl Engines {
    /// The workers that these entries name, and that have not been looked up.
    pub(super) fn unknown_in<'a>(&self, entries: impl IntoIterator<Item = &'a Entry>) -> BTreeSet<WorkerId> {
        workers_named_in(entries).into_iter().filter(|worker| !self.0.contains_key(worker)).collect()
    }

    pub(super) async fn read(&mut self, store: &dyn Store, workers: BTreeSet<WorkerId>) -> Result<(), StoreError> {
        if workers.is_empty() {
            return Ok(());
        }
        let wanted = WorkerEntries::current(workers);
        let rows = store.entries_of_workers(&wanted).await?;
        self.0.extend(wanted.workers.into_iter().map(|worker| (worker, None)));
        for row in rows {
            if let Entry::Joined { worker, hello, .. } = row.entry {
                self.0.insert(worker, Some(hello.engine));
            }
        }
        Ok(())
    }

    fn get(&self, worker: &WorkerId) -> Option<&EngineId> {
        self.0.get(worker)?.as_ref()
    }
}

/// Reads a run's references: first those of its journal, then those of its finished data rows, a page at a time.
///
/// A row leaves the journal when it finishes (P32). In this order, a row that finishes between the reads is seen twice
/// instead of being missed.
pub(super) struct NamedPages {
    run: RunId,
    journal: Option<Vec<Entry>>,
    /// The steps with `for_each` whose rows are left, the current one last.
    heads: Vec<StepName>,
    after: RowId,
}

impl NamedPages {
    pub(super) fn new(run: RunId, journal: Vec<Entry>) -> Self {
        let steps = pipeline_in(&journal).into_iter().flat_map(|pipeline| &pipeline.steps);
        let heads = steps.filter(|step| step.for_each.is_some()).map(|step| step.name.clone()).collect();
        Self { run, journal: Some(journal), heads, after: RowId::default() }
    }

    pub(super) async fn next(&mut self, store: &dyn Store, engines: &mut Engines) -> Result<Option<Named>, StoreError> {
        let journals = match self.journal.take() {
            Some(journal) => vec![journal],
            None => self.next_rows(store).await?,
        };
        let workers = engines.unknown_in(journals.iter().flatten());
        engines.read(store, workers).await?;
        let mut named = Named::default();
        for entries in &journals {
            named.add_entries(self.run, entries, engines);
        }
        Ok((!journals.is_empty()).then_some(named))
    }

    async fn next_rows(&mut self, store: &dyn Store) -> Result<Vec<Vec<Entry>>, StoreError> {
        while let Some(head) = self.heads.last() {
            let page = store.rows_keeping(self.run, head, self.after, PAGE_ROWS).await?;
            if let Some((last, _)) = page.last() {
                self.after = *last;
                let entries = |rows: Vec<JournalRow>| rows.into_iter().map(|row| row.entry).collect();
                return page.iter().map(|(_, journal)| journal.rows().map(entries)).collect();
            }
            self.heads.pop();
            self.after = RowId::default();
        }
        Ok(Vec::new())
    }
}

fn pipeline_in(journal: &[Entry]) -> Option<&Pipeline> {
    journal
        .iter()
        .find_map(|entry| if let Entry::Submitted { pipeline, .. } = entry { Some(&**pipeline) } else { None })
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
        engines: &mut Engines,
        references: &mut References,
    ) -> Result<Self, StoreError> {
        let bytes = store.sizes_of_runs(&[summary.run]).await?.into_values().sum();
        let entries = store.entries_of(summary.run).await?;
        let mut kept = Self::new(summary, bytes, references);
        if let Some(pipeline) = pipeline_in(&entries) {
            let caches = pipeline.steps.iter().flat_map(|step| &step.spec.features.shape.caches);
            kept.cache_keys.extend(caches.map(|cache| cache.key.clone()));
            kept.built_images.extend(pipeline.builds().map(|build| build.reference(&kept.summary.tenant)));
        }
        let mut pages = NamedPages::new(kept.summary.run, entries);
        while let Some(named) = pages.next(store, engines).await? {
            references.add(&kept, named).await?;
        }
        Ok(kept)
    }
}

impl Named {
    fn add_entries(&mut self, id: RunId, entries: &[Entry], engines: &Engines) {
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
                    self.blobs.extend(sources.flat_map(SourceDir::blobs).map(|(hash, _)| hash.clone()));
                    self.blobs.extend(pipeline.builds().filter_map(|build| Some(build.blob.clone()?.0)));
                    let mounts = pipeline.steps.iter().flat_map(|step| step.spec.features.volume_mounts());
                    self.blobs.extend(mounts.filter_map(|mount| Some(mount.files.clone()?.0)));
                    self.blobs.extend(pipeline.row_blobs().map(|(hash, _)| hash.clone()));
                    let splits = pipeline.steps.iter().flat_map(|step| &step.spec.features.split);
                    self.blobs.extend(splits.filter_map(|split| Some(split.durations.clone()?.blob)));
                }
                Entry::Evaluated { run, evaluation, .. } => {
                    let instances = evaluation.instances().iter();
                    names.extend(instances.map(|step| (ExecutionId::of_step(*run, &step.name), &step.name)));
                }
                Entry::RowsPrepared { data, .. } => self.blobs.extend(data.blobs().map(|(hash, _)| hash.clone())),
                Entry::RowOpened { opened, .. } => {
                    self.blobs.extend(opened.row.file.iter().map(|file| file.blob.clone()));
                    names.extend(opened.steps.iter().map(|step| (step.execution, &step.name)));
                }
                Entry::RebuildStarted { execution, rebuild, .. } => {
                    names.extend(names.get(execution).map(|name| (*rebuild, *name)));
                }
                Entry::Transferred { worker, transfer, .. } if transfer.end == TransferEnd::Fetched => {
                    if let Some(engine) = engines.get(worker) {
                        self.add_copy(id, transfer, engine);
                    }
                }
                Entry::Accepted { execution, worker, .. } => {
                    ran_on.extend(engines.get(worker).map(|engine| (execution, engine)));
                }
                Entry::Ended { execution, end: End::Finished(result), .. } => {
                    self.add(id, result, names.get(execution).copied(), ran_on.get(execution).copied());
                    if let (Some(staged), Some(engine)) = (&result.staged, ran_on.get(execution).copied().cloned()) {
                        let step = names.get(execution).copied();
                        let bytes = step.and_then(|step| base_bytes.get(step).copied());
                        self.add_staged(
                            staged,
                            KeptSnapshot { run: id, step: step.cloned(), engine, copies: BTreeSet::new(), bytes },
                        );
                    }
                }
                Entry::Reused { execution, shared, .. } => {
                    self.add(id, &shared.result, names.get(execution).copied(), Some(&shared.engine));
                }
                Entry::SnapshotDropped { snapshot, .. } => drop(self.snapshots.remove(snapshot)),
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
                | Entry::DatasetPinned { .. }
                | Entry::WorkerLeft { .. }
                | Entry::ClockJumped { .. }
                | Entry::Followed { .. }
                | Entry::Detached { .. }
                | Entry::RowClosed { .. }
                | Entry::RowsReopened { .. } => {}
            }
        }
    }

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

/// Estimates the size of a step's staged snapshot, which is an image or a cached snapshot with the step's sources
/// added. The estimate is the size of the largest source archive that has deltas (archives of later changes). The
/// deltas themselves are small and are ignored.
fn staged_bytes(step: &PlannedStep) -> Option<u64> {
    let with_deltas = step.sources.iter().filter(|source| !source.deltas.is_empty());
    with_deltas.filter_map(|source| Some(source.blob.as_ref()?.1)).max()
}
