//! Removes the log files of a fleet's deleted runs, and the snapshots and blobs that only those runs referred to.
//!
//! The store remembers a deleted run until this is done, so the next leader finishes what a crash has interrupted.

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use longshore_core::journal::Millis;
use longshore_protocol::{BlobHash, RunId, SnapshotId};
use longshore_storage::blobs::FoundBlob;
use longshore_storage::store::cleanup::{Age, CleanupChange, ExpiredRun, Expiry, RELEASED_AT_ONCE, Reference, Target};
use longshore_wire::retention::{Garbage, KeptSnapshot};

use super::in_use::InUse;
use super::own_runs::{CleanupError, OwnRuns};
use super::plan::NAMED_MAX;
use super::record::REQUESTS_MAX;
use crate::request::Request;

/// How many deleted runs, and how many of their references, are handled at a time.
const RUNS_MAX: u32 = 500;
const REFERENCES_MAX: u32 = 1000;

/// The state of one cleanup of a fleet.
pub(super) struct Pass<'a> {
    pub(super) own: &'a OwnRuns,
    pub(super) dry_run: bool,
    /// Blobs that were uploaded after this time stay. It is zero if the blobs belong to another database.
    pub(super) uploaded_before: Millis,
    /// The runs that count as deleted although they exist. There are none unless this is a dry run.
    pub(super) as_if_deleted: Expiry,
    /// When the newest of the deleted runs has ended.
    pub(super) last_end: Millis,
    pub(super) in_use: InUse,
    pub(super) garbage: Garbage,
}

impl Pass<'_> {
    /// Adds deleted runs to the report.
    pub(super) fn count_runs(&mut self, runs: Vec<ExpiredRun>) {
        for ExpiredRun { summary, bytes } in runs {
            self.last_end = self.last_end.max(Age::of(&summary).ended_at_ms);
            self.garbage.bytes += bytes;
            if self.garbage.runs.len() < NAMED_MAX {
                self.garbage.runs.push(summary);
            } else {
                self.garbage.more_runs += 1;
            }
        }
    }

    /// Cleans up after all deleted runs. Call this only after the last deletion, because an open run may have reused the
    /// result of a run until that run was deleted.
    pub(super) async fn release_deleted(&mut self) -> Result<(), CleanupError> {
        let mut after = None;
        loop {
            let runs = self.own.shared.store.deleted_runs(after, RUNS_MAX).await?;
            let Some(last) = runs.last() else { return Ok(()) };
            after = Some(*last);
            let references = self.remove_unneeded(&runs).await?;
            if !self.dry_run {
                remove_log_files(self.own, runs.clone()).await;
                for _ in 0..=references / RELEASED_AT_ONCE as usize {
                    self.own.save(vec![CleanupChange::Released(runs.clone())]).await?;
                }
            }
        }
    }

    /// Removes the snapshots and blobs that no run needs after these are gone. Returns how many references they have.
    pub(super) async fn remove_unneeded(&mut self, runs: &[RunId]) -> Result<usize, CleanupError> {
        let store = &*self.own.shared.store;
        let mut count = 0;
        let mut after: Option<Reference> = None;
        loop {
            let page = store.references_of(runs, &self.as_if_deleted, after.as_ref(), REFERENCES_MAX).await?;
            if page.iter().any(|reference| reference.is_last) && self.in_use.read(self.own).await? {
                continue;
            }
            let Some(last) = page.last() else { return Ok(count) };
            after = Some(last.clone());
            count += page.len();
            let mut blobs = Vec::new();
            let mut snapshots = Vec::new();
            for reference in page.into_iter().filter(|reference| reference.is_last) {
                match reference.target {
                    Target::Blob(hash) => blobs.push(hash),
                    Target::Snapshot(id, kept) => snapshots.push((id, kept)),
                }
            }
            self.remove_snapshots(snapshots).await?;
            self.remove_blobs(blobs).await?;
        }
    }

    async fn remove_snapshots(&mut self, mut unused: Vec<(SnapshotId, KeptSnapshot)>) -> Result<(), CleanupError> {
        let in_use = self.in_use.snapshots_among(unused.iter().map(|(id, _)| id).collect()).await?;
        unused.retain(|(id, _)| !in_use.contains(id.as_str()));
        let mut snapshots = Vec::new();
        for (id, kept) in unused {
            snapshots.extend(kept.copies.iter().chain([&kept.engine]).map(|engine| (id.clone(), engine.clone())));
            if self.garbage.snapshots.len() < NAMED_MAX {
                self.garbage.snapshots.insert(id, kept);
            } else {
                self.garbage.more_snapshots += 1;
            }
        }
        if !self.dry_run && !snapshots.is_empty() {
            self.own.ask(|reply| Request::RemoveSnapshots { snapshots, reply }).await?;
        }
        Ok(())
    }

    /// A blob that was uploaded too recently is left to a later [sweep](super::sweep). If the disk is nearly full, only a
    /// blob that was uploaded again after the last deleted run ended is too recent, because a new run needs it.
    async fn remove_blobs(&mut self, blobs: Vec<BlobHash>) -> Result<(), CleanupError> {
        if self.uploaded_before == 0 {
            return Ok(());
        }
        let store = &self.own.shared.blobs;
        let unused = self.in_use.unused_blobs(blobs).await?;
        let find = |hash: BlobHash| async move { store.find(&hash).await };
        let found: Vec<_> = stream::iter(unused).map(find).buffered(REQUESTS_MAX).try_collect().await?;
        let (old, recent): (Vec<_>, Vec<_>) =
            found.into_iter().flatten().partition(|blob| blob.uploaded_at_ms <= self.uploaded_before);
        for blob in old {
            self.remove_blob(&blob, self.uploaded_before).await?;
        }
        if !recent.is_empty() && store.is_disk_low().await {
            for blob in recent {
                if blob.uploaded_at_ms <= self.last_end {
                    self.remove_blob(&blob, self.last_end).await?;
                }
            }
        }
        Ok(())
    }

    /// Removes a blob, unless it was uploaded again after this time.
    pub(super) async fn remove_blob(&mut self, found: &FoundBlob, before_ms: Millis) -> Result<(), CleanupError> {
        if !self.dry_run {
            self.own.shared.blobs.remove(&found.blob, before_ms).await?;
        }
        self.garbage.blobs += u64::from(!found.is_gone);
        self.garbage.bytes += found.blob.bytes;
        Ok(())
    }
}

pub(super) async fn remove_log_files(own: &OwnRuns, runs: Vec<RunId>) {
    let remove = |run: RunId| async move {
        if let Err(error) = own.shared.chunks.remove(run).await {
            tracing::warn!(%run, %error, "cannot remove the log files of a deleted run");
        }
    };
    stream::iter(runs).for_each_concurrent(REQUESTS_MAX, remove).await;
}
