//! Finds out which blobs and snapshots are kept by the local runs of one machine.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use longshore_core::view::RunSummary;
use longshore_documents::repositories::CacheEntries;
use longshore_protocol::{BlobHash, RunId};
use longshore_storage::history::{History, Owner};
use longshore_storage::store::runs::RunFilter;
use longshore_storage::store::sqlite::SqliteStore;
use longshore_storage::store::{Store, StoreError};

use super::journal::Engines;
use super::kept::KeptRun;
use super::references::References;

/// Finds the blobs and snapshots that runs refer to. The result is cached for finished runs, whose journals change only
/// with a retry.
#[derive(Debug, Default)]
pub struct Inventory {
    done: BTreeMap<RunId, KeptRun>,
    /// The references of all runs that were read since [`begin`](Self::begin).
    pub references: References,
}

impl Inventory {
    /// Begins an inventory by forgetting the references of runs that have changed or were deleted.
    pub async fn begin(&mut self) -> Result<(), StoreError> {
        self.references.forget_all_but(self.done.values()).await
    }

    /// Returns the readable runs of a machine's history, newest first, and whether all runs were readable. If a run is
    /// unreadable, no blob is known to be unused, because that run might refer to it.
    pub async fn of_history(&mut self, history: &History) -> Result<(Vec<KeptRun>, bool), StoreError> {
        let listing = history.list(&RunFilter::default(), u32::MAX).await?;
        let mut runs = Vec::new();
        let mut all_read = listing.is_complete;
        let mut up = None;
        if !all_read {
            let stores: Vec<_> = listing.unreadable.iter().map(|run| history.run_store(*run)).collect();
            tracing::warn!(?stores, "no blob is deleted while a store cannot be read");
        }
        for summary in listing.runs {
            let id = summary.run;
            let run = match (self.remembered(&summary), history.owner(id)) {
                (Some(run), _) => Ok(run),
                (None, Owner::Run) => self.read_file(&history.run_store(id), summary).await,
                (None, Owner::Up) => self.read_in(&mut up, &history.up_store(), summary).await,
            };
            match run {
                Ok(run) => runs.push(run),
                Err(error) => {
                    tracing::warn!(run = %id, %error, "no blob is deleted while this run cannot be read");
                    all_read = false;
                }
            }
        }
        close(up).await;
        self.forget_others(&runs);
        Ok((runs, all_read))
    }

    /// The blobs that the jobs of `longshore up` have saved with `actions/cache`. No run refers to them.
    pub async fn cached_by_jobs(history: &History, now_ms: u64) -> Result<BTreeSet<BlobHash>, StoreError> {
        let file = history.up_store();
        if !file.exists() {
            return Ok(BTreeSet::new());
        }
        let store = SqliteStore::open_to_read(&file)?;
        let blobs = CacheEntries::blobs(&store, now_ms).await;
        store.close().await;
        blobs
    }

    /// Reads a run that has its own SQLite file.
    async fn read_file(&mut self, file: &Path, summary: RunSummary) -> Result<KeptRun, StoreError> {
        let mut open = None;
        let run = self.read_in(&mut open, file, summary).await;
        close(open).await;
        // Count at least the file's size, because even a store with few rows has a page for each table and index.
        let mut run = run?;
        run.bytes = run.bytes.max(file.metadata().map_or(0, |file| file.len()));
        self.done.entry(run.summary.run).and_modify(|done| done.bytes = run.bytes);
        Ok(run)
    }

    /// Reads a run from a SQLite file. Opens the file first, unless `open` already holds it.
    async fn read_in(
        &mut self,
        open: &mut Option<(SqliteStore, Engines)>,
        file: &Path,
        summary: RunSummary,
    ) -> Result<KeptRun, StoreError> {
        let (store, engines) = if let Some(open) = open {
            open
        } else {
            open.insert((SqliteStore::open_to_read(file)?, Engines::default()))
        };
        self.read(store, summary, engines).await
    }

    async fn read(
        &mut self,
        store: &dyn Store,
        summary: RunSummary,
        engines: &mut Engines,
    ) -> Result<KeptRun, StoreError> {
        if let Some(run) = self.remembered(&summary) {
            return Ok(run);
        }
        // Remember a run's data only once the run is done, because its logs can still grow after its outcome is known.
        let is_done = store.summary(summary.run).await?.is_some_and(|(_, done)| done);
        let run = KeptRun::read(store, summary, engines, &mut self.references).await?;
        self.done.extend(is_done.then(|| (run.summary.run, run.clone())));
        Ok(run)
    }

    fn remembered(&self, summary: &RunSummary) -> Option<KeptRun> {
        self.done.get(&summary.run).filter(|run| run.summary == *summary).cloned()
    }

    fn forget_others(&mut self, runs: &[KeptRun]) {
        let listed: BTreeSet<RunId> = runs.iter().map(|run| run.summary.run).collect();
        self.done.retain(|run, _| listed.contains(run));
    }
}

async fn close(open: Option<(SqliteStore, Engines)>) {
    if let Some((store, _)) = open {
        store.close().await;
    }
}
