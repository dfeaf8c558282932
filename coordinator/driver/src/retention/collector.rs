//! The cleanup of a fleet. It reads the store by itself, and asks the writer for every change.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use longshore_core::journal::Millis;
use longshore_core::view::RunSummary;
use longshore_protocol::process::wall_ms;
use longshore_protocol::{RunId, SnapshotId, WorkerId};
use longshore_storage::store::StoreError;
use longshore_wire::retention::{Garbage, KeptSnapshot};
use tokio::sync::Mutex;

use super::inventory::Inventory;
use super::own_runs::{CleanupError, OwnRuns};
use super::plan::{Retention, add_blobs, add_recent_blobs, garbage_of};
use super::queues;
use super::references::References;
use crate::request::Request;

/// The time between two cleanups, unless things are kept for less. Each one lists all runs and blobs.
const INTERVAL_MS: u64 = 10 * 60 * 1000;
const INTERVAL_MIN_MS: u64 = 1000;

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

pub struct Collector {
    retention: Retention,
    own: OwnRuns,
    shared_cleanup: Option<SharedCleanup>,
    /// Locked for a whole cleanup.
    known: Mutex<Known>,
    has_deleted: AtomicBool,
}

/// What need not be done again.
#[derive(Default)]
struct Known {
    runs: Inventory,
    /// Ends of leases after which the queues were deleted.
    queues: BTreeSet<(WorkerId, Millis)>,
}

impl Collector {
    pub fn new(retention: Retention, own: OwnRuns, shared_cleanup: Option<SharedCleanup>) -> Self {
        Self { retention, own, shared_cleanup, known: Mutex::default(), has_deleted: AtomicBool::new(false) }
    }

    /// Cleans up from time to time while this process leads. Never returns.
    pub async fn run(&self) {
        let Retention { keep_ms, uploads_ms, queues_ms, .. } = self.retention;
        let interval = keep_ms.unwrap_or(u64::MAX).min(uploads_ms).min(queues_ms).clamp(INTERVAL_MIN_MS, INTERVAL_MS);
        loop {
            tokio::time::sleep(Duration::from_millis(interval)).await;
            if *self.own.leading.borrow() {
                self.collect_and_log().await;
            }
        }
    }

    /// Cleans up now, for nobody who waits for the result.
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

    /// Cleans up now, or only says what that would delete.
    pub async fn collect(&self, dry_run: bool) -> Result<Garbage, CleanupError> {
        let garbage = self.find_and_delete(dry_run).await?;
        self.has_deleted.fetch_or(!dry_run && !garbage.runs.is_empty(), Ordering::Relaxed);
        Ok(garbage)
    }

    async fn find_and_delete(&self, dry_run: bool) -> Result<Garbage, CleanupError> {
        let mut known = self.known.lock().await;
        if let Some(SharedCleanup(collect)) = &self.shared_cleanup {
            return collect(&self.own, &mut known.runs, dry_run).await;
        }
        // In this order: a blob is uploaded, then in use, then named by a record.
        let now = wall_ms();
        let store = &*self.own.shared.store;
        let blobs = &self.own.shared.blobs;
        let inventory = &mut known.runs;
        inventory.begin().await?;
        inventory.references.list(blobs).await?;
        let in_use = self.own.ask(|reply| Request::BlobsInUse { reply }).await?;
        let (mut runs, mut all_read) = inventory.of_store(store).await?;
        let pins: BTreeSet<RunId> = store.pinned().await?.into_iter().collect();
        let is_protected = |run: &RunSummary| run.outcome.is_none() || run.detached || pins.contains(&run.run);
        let planned: BTreeMap<_, _> = runs.iter().map(|run| (run.summary.run, &run.summary)).collect();
        let mut deleted = BTreeSet::new();
        for run in self.retention.expired(&runs, is_protected, &mut inventory.references, now).await? {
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
        if !dry_run && !deleted.is_empty() {
            // Until its deletion, another run may have reused the outputs of a run.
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

    /// Returns `false` if the run was deleted meanwhile.
    pub async fn pin(&self, run: RunId, pinned: bool) -> Result<bool, CleanupError> {
        self.own.pin(run, pinned).await
    }

    /// For each of these snapshots, the newest run that keeps it, among those that somebody `sees`.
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
