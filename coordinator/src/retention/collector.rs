//! The cleanup of a fleet. It reads the store by itself, and asks the writer for every change.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use longshore_core::journal::Millis;
use longshore_core::view::RunSummary;
use longshore_protocol::process::{wall_ms, watch};
use longshore_protocol::transfer::Location;
use longshore_protocol::{BlobHash, RunId, WorkerId};
use tokio::sync::{Mutex, mpsc, oneshot};

use super::inventory::{Engines, KeptRun};
use super::plan::{Garbage, Retention};
use super::queues;
use crate::blobs::{BlobError, Blobs};
use crate::driver::Shared;
use crate::driver::request::{Request, ask};
use crate::store::StoreError;
use crate::store::runs::{Cursor, RunFilter};

/// The time between two cleanups, unless things are kept for less. Each one lists all runs and blobs.
const INTERVAL_MS: u64 = 10 * 60 * 1000;
const INTERVAL_MIN_MS: u64 = 1000;

/// Runs that are listed at a time, and snapshots whose removal is ordered in one transaction.
const PAGE: u32 = 1000;

/// Why a cleanup ended early. The next one does the rest.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CleanupError {
    #[error("this coordinator does not lead")]
    NotLeading,
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Blobs(#[from] BlobError),
}

pub(crate) struct Collector {
    retention: Retention,
    shared: Shared,
    blobs: Blobs,
    driver: mpsc::Sender<Request>,
    leading: watch::Receiver<bool>,
    /// Locked for a whole cleanup.
    known: Mutex<Known>,
    /// No run is pinned between the look at its pin and its deletion.
    deleting: Mutex<()>,
}

/// What need not be done again.
#[derive(Default)]
struct Known {
    /// Runs that are done. Their journals are read again only after a retry.
    runs: BTreeMap<RunId, KeptRun>,
    /// Ends of leases after which the queues were deleted.
    queues: BTreeSet<(WorkerId, Millis)>,
}

impl Collector {
    pub(crate) fn new(
        retention: Retention,
        shared: Shared,
        blobs: Blobs,
        driver: mpsc::Sender<Request>,
        leading: watch::Receiver<bool>,
    ) -> Self {
        Self { retention, shared, blobs, driver, leading, known: Mutex::default(), deleting: Mutex::default() }
    }

    /// Cleans up from time to time while this process leads. Never returns.
    pub(crate) async fn run(&self) {
        let Retention { keep_ms, uploads_ms, queues_ms, .. } = self.retention;
        let interval = keep_ms.unwrap_or(u64::MAX).min(uploads_ms).min(queues_ms).clamp(INTERVAL_MIN_MS, INTERVAL_MS);
        loop {
            tokio::time::sleep(Duration::from_millis(interval)).await;
            if !*self.leading.borrow() {
                continue;
            }
            match self.collect(false).await {
                Ok(Garbage { bytes: 0, .. }) => {}
                Ok(Garbage { runs, blobs, bytes, .. }) => tracing::info!(runs = runs.len(), blobs, bytes, "cleaned up"),
                Err(error) => tracing::warn!(%error, "cannot clean up"),
            }
        }
    }

    /// Cleans up now, or only says what that would delete.
    pub(crate) async fn collect(&self, dry_run: bool) -> Result<Garbage, CleanupError> {
        let mut known = self.known.lock().await;
        // In this order: a blob is uploaded, then in use, then named by a record.
        let now = wall_ms();
        let mut blobs = self.blobs.list().await?;
        let in_use = self.ask(|reply| Request::BlobsInUse { reply }).await?;
        let (runs, all_read) = self.inventory(&mut known).await?;
        let pins: BTreeSet<RunId> = self.shared.store.pinned().await?.into_iter().collect();
        let is_protected = |run: &RunSummary| run.outcome.is_none() || run.detached || pins.contains(&run.run);
        let planned: BTreeMap<_, _> = runs.iter().map(|run| (run.summary.run, &run.summary)).collect();
        let mut deleted = BTreeSet::new();
        for run in self.retention.expired(&runs, is_protected, &blobs, now) {
            match if dry_run { Ok(true) } else { self.delete(planned[&run]).await } {
                Ok(is_gone) => deleted.extend(is_gone.then_some(run)),
                // What the deleted ones kept must still go: nothing else knows of their snapshots.
                Err(error) if !deleted.is_empty() => {
                    tracing::warn!(%run, %error, "cannot delete a run");
                    break;
                }
                Err(error) => return Err(error),
            }
        }
        blobs.retain(|blob, _| all_read && !in_use.contains(blob));
        if !dry_run && !deleted.is_empty() {
            // Until its deletion, another run may have reused the outputs of a run.
            let (staying, all_read) = self.inventory(&mut known).await.unwrap_or_default();
            let needed: BTreeSet<_> = staying.iter().flat_map(|run| &run.blobs).collect();
            blobs.retain(|blob, _| all_read && !needed.contains(blob));
        }
        let before = self.retention.uploaded_before(now);
        let (garbage, blobs) = Garbage::of(&runs, &deleted, blobs, before);
        if !dry_run {
            self.remove(&garbage, &blobs, before).await?;
        }
        let pinned = runs.into_iter().map(|run| run.summary).filter(|run| pins.contains(&run.run)).collect();
        Ok(Garbage { workers: self.delete_queues(&mut known, now, dry_run).await?, pinned, ..garbage })
    }

    /// Returns `false` if the run was deleted meanwhile.
    pub(crate) async fn pin(&self, run: RunId, pinned: bool) -> Result<bool, CleanupError> {
        let _no_deletion = self.deleting.lock().await;
        let exists = self.shared.store.summary(run).await?.is_some();
        if exists {
            self.ask(|reply| Request::Pin { run, pinned, reply }).await?;
        }
        Ok(exists)
    }

    /// All runs, newest first.
    pub(crate) async fn runs(&self) -> Result<Vec<KeptRun>, StoreError> {
        Ok(self.inventory(&mut *self.known.lock().await).await?.0)
    }

    /// The runs that can be read, and whether those are all. Any blob may belong to another one.
    async fn inventory(&self, known: &mut Known) -> Result<(Vec<KeptRun>, bool), StoreError> {
        let store = &*self.shared.store;
        let mut layers: BTreeMap<RunId, Vec<BlobHash>> = BTreeMap::new();
        for record in store.pushed_records().await? {
            layers.entry(record.log.run).or_default().extend(record.pushed.iter().flat_map(Location::blobs));
        }
        let engines = Engines::read(store).await?;
        let (mut runs, mut filter, mut all_read) = (Vec::new(), RunFilter::default(), true);
        loop {
            let page = store.list_runs(&filter, PAGE).await?;
            if page.is_empty() {
                break;
            }
            for summary in page {
                let id = filter.before.insert(Cursor::at(&summary)).run;
                let mut run = match self.read(known, summary, &engines).await {
                    Err(error @ StoreError::Unreadable { .. }) => {
                        tracing::warn!(run = %id, %error, "no blob is deleted while this run cannot be read");
                        all_read = false;
                        continue;
                    }
                    run => run?,
                };
                run.blobs.extend(layers.remove(&run.summary.run).unwrap_or_default());
                runs.push(run);
            }
        }
        let listed: BTreeSet<RunId> = runs.iter().map(|run| run.summary.run).collect();
        known.runs.retain(|run, _| listed.contains(run));
        Ok((runs, all_read))
    }

    async fn read(&self, known: &mut Known, summary: RunSummary, engines: &Engines) -> Result<KeptRun, StoreError> {
        if let Some(run) = known.runs.get(&summary.run).filter(|run| run.summary == summary) {
            return Ok(run.clone());
        }
        // Logs may still grow after a run has settled.
        let is_done = self.shared.store.summary(summary.run).await?.is_some_and(|(_, done)| done);
        let run = KeptRun::read(&*self.shared.store, summary, engines).await?;
        known.runs.extend(is_done.then(|| (run.summary.run, run.clone())));
        Ok(run)
    }

    /// Returns `false` if the run was pinned or retried since the plan was made.
    async fn delete(&self, planned: &RunSummary) -> Result<bool, CleanupError> {
        let (run, _no_pin) = (planned.run, self.deleting.lock().await);
        let has_changed = self.shared.store.summary(run).await?.is_some_and(|(now, _)| now != *planned);
        if has_changed || self.shared.store.pinned().await?.contains(&run) {
            return Ok(false);
        }
        while self.shared.store.summary(run).await?.is_some() {
            if !self.ask(|reply| Request::Delete { run, reply }).await? {
                return Ok(false);
            }
        }
        if let Err(error) = self.shared.chunks.remove(run).await {
            tracing::warn!(%run, %error, "cannot remove the log files of a deleted run");
        }
        Ok(true)
    }

    async fn remove(&self, garbage: &Garbage, blobs: &[BlobHash], before_ms: u64) -> Result<(), CleanupError> {
        let snapshots: Vec<_> = garbage
            .snapshots
            .iter()
            .flat_map(|(id, kept)| kept.copies.iter().chain([&kept.engine]).map(|engine| (id.clone(), engine.clone())))
            .collect();
        for snapshots in snapshots.chunks(PAGE as usize) {
            self.ask(|reply| Request::RemoveSnapshots { snapshots: snapshots.to_vec(), reply }).await?;
        }
        for blob in blobs {
            self.blobs.remove(blob, before_ms).await?;
        }
        Ok(self.blobs.remove_abandoned_uploads().await?)
    }

    async fn delete_queues(&self, known: &mut Known, now: Millis, dry_run: bool) -> Result<Vec<WorkerId>, StoreError> {
        let mut workers = Vec::new();
        for lost in queues::lost_workers(&self.shared).await? {
            if now < lost.1.saturating_add(self.retention.queues_ms) || known.queues.contains(&lost) {
                continue;
            }
            if !dry_run {
                if !queues::delete(&self.shared, &lost.0).await {
                    break;
                }
                known.queues.insert(lost.clone());
            }
            workers.push(lost.0);
        }
        Ok(workers)
    }

    async fn ask<T>(&self, request: impl FnOnce(oneshot::Sender<T>) -> Request + Send) -> Result<T, CleanupError> {
        ask(&self.driver, self.leading.clone(), request).await.ok_or(CleanupError::NotLeading)
    }
}
