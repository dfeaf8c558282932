//! The cleanup of a fleet. It reads the store by itself, and asks the writer for every change.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use longshore_core::journal::Millis;
use longshore_core::view::RunSummary;
use longshore_protocol::process::wall_ms;
use longshore_protocol::{BlobHash, RunId, WorkerId};
use tokio::sync::Mutex;

use super::inventory::Inventory;
use super::kept::KeptRun;
use super::own_runs::{CleanupError, OwnRuns};
use super::plan::{Garbage, Retention};
use super::queues;
use crate::driver::request::Request;
use crate::store::StoreError;

/// The time between two cleanups, unless things are kept for less. Each one lists all runs and blobs.
const INTERVAL_MS: u64 = 10 * 60 * 1000;
const INTERVAL_MIN_MS: u64 = 1000;

/// Snapshots whose removal is ordered in one transaction.
const SNAPSHOTS_MAX: usize = 1000;

/// The cleanup of a machine's runs, for a coordinator among them. Its last argument asks for a dry run.
#[derive(Clone)]
pub struct SharedCleanup(pub Arc<Collect>);

type Collect =
    dyn for<'a> Fn(&'a OwnRuns, &'a mut Inventory, bool) -> BoxFuture<'a, Result<Garbage, CleanupError>> + Send + Sync;

impl fmt::Debug for SharedCleanup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SharedCleanup")
    }
}

pub(crate) struct Collector {
    retention: Retention,
    own: OwnRuns,
    shared_cleanup: Option<SharedCleanup>,
    /// Locked for a whole cleanup.
    known: Mutex<Known>,
}

/// What need not be done again.
#[derive(Default)]
struct Known {
    runs: Inventory,
    /// Ends of leases after which the queues were deleted.
    queues: BTreeSet<(WorkerId, Millis)>,
}

impl Collector {
    pub(crate) fn new(retention: Retention, own: OwnRuns, shared_cleanup: Option<SharedCleanup>) -> Self {
        Self { retention, own, shared_cleanup, known: Mutex::default() }
    }

    /// Cleans up from time to time while this process leads. Never returns.
    pub(crate) async fn run(&self) {
        let Retention { keep_ms, uploads_ms, queues_ms, .. } = self.retention;
        let interval = keep_ms.unwrap_or(u64::MAX).min(uploads_ms).min(queues_ms).clamp(INTERVAL_MIN_MS, INTERVAL_MS);
        loop {
            tokio::time::sleep(Duration::from_millis(interval)).await;
            if !*self.own.leading.borrow() {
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
        if let Some(SharedCleanup(collect)) = &self.shared_cleanup {
            return collect(&self.own, &mut known.runs, dry_run).await;
        }
        // In this order: a blob is uploaded, then in use, then named by a record.
        let now = wall_ms();
        let mut blobs = self.own.shared.blobs.list().await?;
        let in_use = self.own.ask(|reply| Request::BlobsInUse { reply }).await?;
        let (runs, all_read) = known.runs.of_store(&*self.own.shared.store).await?;
        let pins: BTreeSet<RunId> = self.own.shared.store.pinned().await?.into_iter().collect();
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
            let (staying, all_read) = known.runs.of_store(&*self.own.shared.store).await.unwrap_or_default();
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
        self.own.pin(run, pinned).await
    }

    /// All runs, newest first.
    pub(crate) async fn runs(&self) -> Result<Vec<KeptRun>, StoreError> {
        let inventory = &mut self.known.lock().await.runs;
        let (runs, _) = match &self.own.shared.history {
            Some(history) => inventory.of_history(history).await?,
            None => inventory.of_store(&*self.own.shared.store).await?,
        };
        Ok(runs)
    }

    async fn delete(&self, planned: &RunSummary) -> Result<bool, CleanupError> {
        let is_gone = self.own.delete(planned).await?;
        if is_gone && let Err(error) = self.own.shared.chunks.remove(planned.run).await {
            tracing::warn!(run = %planned.run, %error, "cannot remove the log files of a deleted run");
        }
        Ok(is_gone)
    }

    async fn remove(&self, garbage: &Garbage, blobs: &[BlobHash], before_ms: u64) -> Result<(), CleanupError> {
        let snapshots: Vec<_> = garbage
            .snapshots
            .iter()
            .flat_map(|(id, kept)| kept.copies.iter().chain([&kept.engine]).map(|engine| (id.clone(), engine.clone())))
            .collect();
        for snapshots in snapshots.chunks(SNAPSHOTS_MAX) {
            self.own.ask(|reply| Request::RemoveSnapshots { snapshots: snapshots.to_vec(), reply }).await?;
        }
        for blob in blobs {
            self.own.shared.blobs.remove(blob, before_ms).await?;
        }
        Ok(self.own.shared.blobs.remove_abandoned_uploads().await?)
    }

    async fn delete_queues(&self, known: &mut Known, now: Millis, dry_run: bool) -> Result<Vec<WorkerId>, StoreError> {
        let mut workers = Vec::new();
        for lost in queues::lost_workers(&self.own.shared).await? {
            if now < lost.1.saturating_add(self.retention.queues_ms) || known.queues.contains(&lost) {
                continue;
            }
            if !dry_run {
                if !queues::delete(&self.own.shared, &lost.0).await {
                    break;
                }
                known.queues.insert(lost.clone());
            }
            workers.push(lost.0);
        }
        Ok(workers)
    }
}
