//! Deletes a fleet's old runs and its unused snapshots and blobs. It reads the store by itself, and asks the writer for
//! every change.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use longshore_core::journal::Millis;
use longshore_core::view::RunSummary;
use longshore_protocol::process::wall_ms;
use longshore_protocol::{RunId, SnapshotId};
use longshore_storage::store::StoreError;
use longshore_storage::store::cleanup::Expiry;
use longshore_storage::store::runs::Cursor;
use longshore_wire::repositories::tenant_of_repository;
use longshore_wire::retention::{Garbage, KeptSnapshot};
use tokio::sync::{Mutex, Notify};
use tokio::time::Instant;

use super::expiry::{ExpiredRuns, expiry};
use super::in_use::InUse;
use super::inventory::Inventory;
use super::own_runs::{CleanupError, OwnRuns};
use super::plan::Retention;
use super::record::record;
use super::release::{Pass, remove_log_files};
use super::scan::{Found, Scan};
use super::{queues, sweep};
use crate::leadership::while_leading;

/// The time between two cleanups, unless a retention period is shorter.
const INTERVAL_MS: u64 = 10 * 60 * 1000;
const INTERVAL_MIN_MS: u64 = 1000;

/// How often the runs that have ended are recorded. Until then, each search has to read them.
const RECORD_INTERVAL: Duration = Duration::from_secs(10);

/// How many runs are recorded before expired runs get their turn to be deleted.
const RECORDED_AT_ONCE: u64 = 1000;

/// How many snapshots are looked up in the index at a time.
const SNAPSHOTS_MAX: usize = 1000;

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

/// What a cleanup leaves for the next one.
struct Known {
    /// The local runs that have been read. On a fleet, this stays empty.
    runs: Inventory,
    /// The folder of the blob store with which the next sweep begins.
    next_folder: u8,
}

impl Collector {
    /// Creates a collector. If `shared_cleanup` is given, it replaces the fleet's cleanup.
    pub fn new(retention: Retention, own: OwnRuns, shared_cleanup: Option<SharedCleanup>) -> Self {
        let known = Known { runs: Inventory::default(), next_folder: sweep::first_folder(wall_ms(), INTERVAL_MS) };
        Self { retention, own, shared_cleanup, known: Mutex::new(known), has_deleted: AtomicBool::new(false) }
    }

    /// Records runs and cleans up periodically while this coordinator leads. Never returns.
    pub async fn run(&self) {
        let Retention { keep_ms, sandboxes_ms, uploads_ms, queues_ms, .. } = self.retention;
        let shortest = keep_ms.into_iter().chain(sandboxes_ms).fold(uploads_ms.min(queues_ms), u64::min);
        let interval = shortest.clamp(INTERVAL_MIN_MS, INTERVAL_MS);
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
        // Do not cancel a running cleanup when this coordinator stops leading. Cancelling between the deletion of a local
        // run and the removal of its log files would leak the files. Instead, the cleanup stops at its next request to
        // the writer.
        let cleanups = async {
            loop {
                due.notified().await;
                self.collect_and_log().await;
            }
        };
        let recording = while_leading(self.own.leading.clone(), |_| self.keep_recording());
        futures_util::future::join3(timer, cleanups, recording).await;
    }

    async fn keep_recording(&self) {
        if self.shared_cleanup.is_some() {
            return std::future::pending().await;
        }
        loop {
            tokio::time::sleep(RECORD_INTERVAL).await;
            if let Err(error) = self.record_all().await {
                tracing::warn!(%error, "cannot record what the finished runs refer to");
            }
        }
    }

    /// Lets a waiting cleanup go first after each portion. After an upgrade, all kept runs are unrecorded.
    async fn record_all(&self) -> Result<(), CleanupError> {
        loop {
            let _no_cleanup = self.known.lock().await;
            if !record(&self.own, RECORDED_AT_ONCE).await? {
                return Ok(());
            }
        }
    }

    /// Cleans up now, and logs the result instead of returning it.
    pub(crate) async fn collect_and_log(&self) {
        match self.collect(false).await {
            Ok(Garbage { bytes: 0, .. }) => {}
            Ok(Garbage { runs, more_runs, blobs, bytes, .. }) => {
                tracing::info!(runs = runs.len() as u64 + more_runs, blobs, bytes, "cleaned up");
            }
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
        let now = wall_ms();
        let own = &self.own;
        let mut pass = Pass {
            own,
            dry_run,
            uploaded_before: self.retention.uploaded_before(now),
            as_if_deleted: Expiry::default(),
            last_end: 0,
            in_use: InUse::default(),
            garbage: Garbage::default(),
        };
        // After an error, still free the space of the runs that are gone, because a full disk may be the cause.
        let deleted =
            if dry_run { self.count_expired(&mut pass, now).await } else { self.delete_expired(&mut pass, now).await };
        if matches!(deleted, Err(CleanupError::NotLeading)) {
            return Err(CleanupError::NotLeading);
        }
        pass.release_deleted().await?;
        let next_folder = pass.sweep(known.next_folder).await?;
        if !dry_run {
            known.next_folder = next_folder;
            own.shared.blobs.remove_abandoned_uploads().await?;
        }
        deleted?;
        let workers = queues::delete_lost(own, now.saturating_sub(self.retention.queues_ms), dry_run).await?;
        // The report lists the newest runs first.
        pass.garbage.runs.sort_by_key(|run| Reverse(Cursor::at(run)));
        Ok(Garbage { workers, pinned: own.shared.store.pinned_runs().await?, ..pass.garbage })
    }

    async fn count_expired(&self, pass: &mut Pass<'_>, now: Millis) -> Result<(), CleanupError> {
        record(&self.own, u64::MAX).await?;
        let expiry = expiry(&self.own, &self.retention, now).await?;
        pass.as_if_deleted = expiry.clone();
        let mut expired = ExpiredRuns::new(&self.own, &expiry);
        while let Some(runs) = expired.next().await? {
            let ids: Vec<RunId> = runs.iter().map(|run| run.summary.run).collect();
            pass.count_runs(runs);
            pass.remove_unneeded(&ids).await?;
        }
        Ok(())
    }

    /// Records and deletes runs in turns, because recording needs space and a disk may be nearly full. The portions double,
    /// so that there are few turns. A run that expires among some of the runs would also expire among all of them.
    async fn delete_expired(&self, pass: &mut Pass<'_>, now: Millis) -> Result<(), CleanupError> {
        let own = &self.own;
        let mut portion = RECORDED_AT_ONCE;
        loop {
            let has_more = record(own, portion).await?;
            let expiry = expiry(own, &self.retention, now).await?;
            let mut expired = ExpiredRuns::new(own, &expiry);
            while let Some(runs) = expired.delete_next().await? {
                self.has_deleted.fetch_or(!runs.is_empty(), Ordering::Relaxed);
                if own.shared.blobs.is_disk_low().await {
                    remove_log_files(own, runs.iter().map(|run| run.summary.run).collect()).await;
                }
                pass.count_runs(runs);
            }
            if !has_more {
                return Ok(());
            }
            portion *= 2;
        }
    }

    /// Pins or unpins a run. Returns `false` if the run was deleted meanwhile.
    pub async fn pin(&self, run: RunId, pinned: bool) -> Result<bool, CleanupError> {
        self.own.pin(run, pinned).await
    }

    /// Finds the newest run that refers to each of these snapshots. With `tenant`, only that tenant's runs and those of
    /// its repositories' forks are considered.
    pub async fn keepers(
        &self,
        snapshots: &[SnapshotId],
        tenant: Option<&str>,
    ) -> Result<BTreeMap<SnapshotId, KeptSnapshot>, StoreError> {
        let sees =
            |run: &RunSummary| tenant.is_none_or(|own| own == tenant_of_repository(&run.tenant).unwrap_or(&run.tenant));
        if let Some(history) = &self.own.shared.history {
            let inventory = &mut self.known.lock().await.runs;
            inventory.begin().await?;
            let (mut runs, _) = inventory.of_history(history).await?;
            runs.retain(|run| sees(&run.summary));
            inventory.references.choose(runs.iter(), &BTreeSet::new()).await?;
            return inventory.references.keepers(snapshots).await;
        }
        let store = &*self.own.shared.store;
        let wanted: BTreeSet<&SnapshotId> = snapshots.iter().collect();
        let mut newest = BTreeMap::new();
        let mut consider = |id, keeper: (Millis, KeptSnapshot)| {
            if newest.get(&id).is_none_or(|(at_ms, _)| *at_ms < keeper.0) {
                newest.insert(id, keeper);
            }
        };
        // Read the index last, so that a run which is recorded meanwhile is not missed.
        let mut scan = Scan::of_all(store);
        while let Some(found) = scan.next().await? {
            if let Found::Named(run, named) = found
                && sees(&run)
            {
                let own = named.snapshots.into_iter().filter(|(id, _)| wanted.contains(id));
                own.for_each(|(id, kept)| consider(id, (run.submitted_at_ms, kept)));
            }
        }
        for page in snapshots.chunks(SNAPSHOTS_MAX) {
            store.keepers(page, tenant).await?.into_iter().for_each(|(id, keeper)| consider(id, keeper));
        }
        Ok(newest.into_iter().map(|(id, (_, kept))| (id, kept)).collect())
    }
}
