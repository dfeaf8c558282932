//! Deletes a fleet's old runs and its unused snapshots and blobs. It reads the store by itself, and asks the writer for
//! every change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use longshore_core::journal::Millis;
use longshore_core::view::RunSummary;
use longshore_documents::repositories::CacheEntries;
use longshore_protocol::process::wall_ms;
use longshore_protocol::{RunId, SnapshotId, WorkerId};
use longshore_storage::store::StoreError;
use longshore_wire::retention::{Garbage, KeptSnapshot};
use tokio::sync::{Mutex, Notify};
use tokio::time::Instant;

use super::inventory::Inventory;
use super::own_runs::{CleanupError, OwnRuns};
use super::plan::{Retention, add_blobs, add_recent_blobs, garbage_of};
use super::queues;
use super::references::References;
use crate::leadership::while_leading;
use crate::request::Request;

/// The time between two cleanups, unless a retention period is shorter. Each cleanup lists all runs and blobs.
const INTERVAL_MS: u64 = 10 * 60 * 1000;
const INTERVAL_MIN_MS: u64 = 1000;

/// The cleanup function of a coordinator that shares its state directory with the machine's local runs. The function's
/// last argument selects a dry run.
#[derive(Clone, derive_more::Debug)]
#[debug("SharedCleanup")]
pub struct SharedCleanup(pub Arc<Collect>);

type Collect =
    dyn for<'a> Fn(&'a OwnRuns, &'a mut Inventory, bool) -> BoxFuture<'a, Result<Garbage, CleanupError>> + Send + Sync;

/// Deletes expired runs, and the blobs, snapshots and queues that are no longer needed (P27).
pub struct Collector {
    retention: Retention,
    own: OwnRuns,
    shared_cleanup: Option<SharedCleanup>,
    /// Locked for a whole cleanup.
    known: Mutex<Known>,
    has_deleted: AtomicBool,
}

/// What earlier cleanups have read and done, so that later cleanups need not repeat the work.
#[derive(Default)]
struct Known {
    runs: Inventory,
    /// The workers whose queues were deleted, each with the time at which its lease ended.
    queues: BTreeSet<(WorkerId, Millis)>,
}

impl Collector {
    /// Creates a collector. If `shared_cleanup` is given, it replaces the fleet's cleanup.
    pub fn new(retention: Retention, own: OwnRuns, shared_cleanup: Option<SharedCleanup>) -> Self {
        Self { retention, own, shared_cleanup, known: Mutex::default(), has_deleted: AtomicBool::new(false) }
    }

    /// Cleans up periodically while this coordinator leads. Never returns.
    pub async fn run(&self) {
        let Retention { keep_ms, uploads_ms, queues_ms, .. } = self.retention;
        let interval = keep_ms.unwrap_or(u64::MAX).min(uploads_ms).min(queues_ms).clamp(INTERVAL_MIN_MS, INTERVAL_MS);
        // Keep one schedule across changes of leadership. If the timer restarted each time, frequent changes could
        // postpone the cleanup for ever.
        let started = Instant::now();
        let due = &Notify::new();
        let timer = while_leading(self.own.leading.clone(), move |_| async move {
            loop {
                let elapsed_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(0);
                tokio::time::sleep(Duration::from_millis(interval - elapsed_ms % interval)).await;
                due.notify_waiters();
            }
        });
        // Do not cancel a running cleanup when this coordinator stops leading. Cancelling between the deletion of a run
        // and the removal of its log files would leak the files. Instead, the cleanup stops at its next request to the
        // writer.
        let cleanups = async {
            loop {
                due.notified().await;
                self.collect_and_log().await;
            }
        };
        futures_util::future::join(timer, cleanups).await;
    }

    /// Cleans up now, and logs the result instead of returning it.
    pub(crate) async fn collect_and_log(&self) {
        match self.collect(false).await {
            Ok(Garbage { bytes: 0, .. }) => {}
            Ok(Garbage { runs, blobs, bytes, .. }) => tracing::info!(runs = runs.len(), blobs, bytes, "cleaned up"),
            Err(error) => tracing::warn!(%error, "cannot clean up"),
        }
    }

    /// Whether a cleanup has deleted a run since the last call.
    pub(crate) fn take_has_deleted(&self) -> bool {
        self.has_deleted.swap(false, Ordering::Relaxed)
    }

    /// Cleans up now. With `dry_run`, only reports what would be deleted.
    pub fn collect(&self, dry_run: bool) -> BoxFuture<'_, Result<Garbage, CleanupError>> {
        Box::pin(async move {
            let garbage = self.find_and_delete(dry_run).await?;
            self.has_deleted.fetch_or(!dry_run && !garbage.runs.is_empty(), Ordering::Relaxed);
            Ok(garbage)
        })
    }

    async fn find_and_delete(&self, dry_run: bool) -> Result<Garbage, CleanupError> {
        let mut known = self.known.lock().await;
        if let Some(SharedCleanup(collect)) = &self.shared_cleanup {
            return collect(&self.own, &mut known.runs, dry_run).await;
        }
        // A blob is first uploaded, then used by an unfinished run, and finally referred to by a stored record. Check
        // these stages in the same order, so that a blob that moves to the next stage meanwhile is not missed.
        let now = wall_ms();
        let store = &*self.own.shared.store;
        let blobs = &self.own.shared.blobs;
        let inventory = &mut known.runs;
        inventory.begin().await?;
        inventory.references.list(blobs).await?;
        let mut in_use = self.own.ask(|reply| Request::BlobsInUse { reply }).await?;
        in_use.extend(CacheEntries::blobs(store, now).await?);
        let (mut runs, mut all_read) = inventory.of_store(store).await?;
        let pins: BTreeSet<RunId> = store.pinned().await?.into_iter().collect();
        let is_protected = |run: &RunSummary| run.outcome.is_none() || run.detached || pins.contains(&run.run);
        let planned: BTreeMap<_, _> = runs.iter().map(|run| (run.summary.run, &run.summary)).collect();
        let mut deleted = BTreeSet::new();
        for run in self.retention.expired(&runs, is_protected, &mut inventory.references, now).await? {
            match if dry_run { Ok(true) } else { self.delete(planned[&run]).await } {
                Ok(is_gone) => deleted.extend(is_gone.then_some(run)),
                // Despite the error, finish cleaning up after the runs that are already deleted. A later cleanup would
                // not know about their snapshots.
                Err(error) if !deleted.is_empty() => {
                    tracing::warn!(%run, %error, "cannot delete a run");
                    break;
                }
                Err(error) => return Err(error),
            }
        }
        if !dry_run && !deleted.is_empty() {
            // Read the remaining runs again. One of them may have reused the outputs of a deleted run just before the
            // deletion.
            match inventory.of_store(store).await {
                Ok((staying, true)) => {
                    runs.retain(|run| deleted.contains(&run.summary.run));
                    runs.extend(staying);
                }
                Ok((_, false)) | Err(_) => all_read = false,
            }
        }
        let references = &mut inventory.references;
        let mut garbage = garbage_of(&runs, &deleted, references).await?;
        if !dry_run {
            self.remove_snapshots(references).await?;
            blobs.remove_abandoned_uploads().await?;
        }
        if all_read {
            add_blobs(
                &mut garbage,
                references,
                self.retention.uploaded_before(now),
                &in_use,
                (!dry_run).then_some(blobs),
            )
            .await?;
            if blobs.is_disk_low().await {
                let removed_before = self.retention.uploaded_before(now);
                add_recent_blobs(&mut garbage, references, removed_before, &runs, &in_use, (!dry_run).then_some(blobs))
                    .await?;
            }
        }
        let pinned = runs.into_iter().map(|run| run.summary).filter(|run| pins.contains(&run.run)).collect();
        Ok(Garbage { workers: self.delete_queues(&mut known, now, dry_run).await?, pinned, ..garbage })
    }

    /// Pins or unpins a run. Returns `false` if the run was deleted meanwhile.
    pub async fn pin(&self, run: RunId, pinned: bool) -> Result<bool, CleanupError> {
        self.own.pin(run, pinned).await
    }

    /// Finds the newest run that refers to each of these snapshots. Only runs that the filter `sees` accepts are
    /// considered.
    pub async fn keepers(
        &self,
        snapshots: &[SnapshotId],
        sees: impl Fn(&RunSummary) -> bool,
    ) -> Result<BTreeMap<SnapshotId, KeptSnapshot>, StoreError> {
        let inventory = &mut self.known.lock().await.runs;
        inventory.begin().await?;
        let (mut runs, _) = match &self.own.shared.history {
            Some(history) => inventory.of_history(history).await?,
            None => inventory.of_store(&*self.own.shared.store).await?,
        };
        runs.retain(|run| sees(&run.summary));
        inventory.references.choose(runs.iter(), &BTreeSet::new()).await?;
        inventory.references.keepers(snapshots).await
    }

    async fn delete(&self, planned: &RunSummary) -> Result<bool, CleanupError> {
        let is_gone = self.own.delete(planned).await?;
        if is_gone && let Err(error) = self.own.shared.chunks.remove(planned.run).await {
            tracing::warn!(run = %planned.run, %error, "cannot remove the log files of a deleted run");
        }
        Ok(is_gone)
    }

    async fn remove_snapshots(&self, references: &mut References) -> Result<(), CleanupError> {
        let mut page = references.unused_snapshots(None).await?;
        while !page.is_empty() {
            let mut snapshots = Vec::new();
            for (id, kept) in &page {
                snapshots.extend(kept.copies.iter().chain([&kept.engine]).map(|engine| (id.clone(), engine.clone())));
            }
            self.own.ask(|reply| Request::RemoveSnapshots { snapshots, reply }).await?;
            page = references.unused_snapshots(page.last()).await?;
        }
        Ok(())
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
