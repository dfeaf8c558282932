//! Decides which of a fleet's runs have expired, and deletes them, oldest first.

use std::collections::BTreeSet;

use longshore_core::journal::Millis;
use longshore_documents::sandboxes::{Record, stored};
use longshore_protocol::RunId;
use longshore_storage::store::batch::DELETED_AT_ONCE;
use longshore_storage::store::cleanup::{Age, Expired, ExpiredRun, Expiry};
use longshore_storage::store::{Store, StoreError};

use super::own_runs::{CleanupError, OwnRuns};
use super::plan::Retention;
use super::record::measure_blobs;

/// How many runs are read, and at most deleted, at a time.
const PAGE: u32 = 250;

/// The total size of the runs that are deleted together. A row counts at least 200 bytes, so one transaction deletes all
/// of their rows, and nobody sees a part of such a run.
const GROUP_BYTES_MAX: u64 = DELETED_AT_ONCE as u64 * 150;

/// Applies the limits to the recorded runs.
pub(super) async fn expiry(own: &OwnRuns, retention: &Retention, now: Millis) -> Result<Expiry, CleanupError> {
    let store = &*own.shared.store;
    let cutoff = |keep_ms: Option<u64>| now.checked_sub(keep_ms?);
    let sandboxes_up_to_ms = cutoff(retention.sandboxes_ms);
    let spared = if sandboxes_up_to_ms.is_some() { runs_of_live_sandboxes(store).await? } else { BTreeSet::new() };
    let mut expiry = Expiry { up_to: cutoff(retention.keep_ms).map(Age::up_to), sandboxes_up_to_ms, spared };
    if let Some(keep_bytes) = retention.keep_bytes {
        measure_blobs(own).await?;
        expiry.up_to = expiry.up_to.max(newest_too_many(store, &expiry, keep_bytes).await?);
    }
    Ok(expiry)
}

/// A sandbox outlives its run if it is paused without its processes. It still needs that run's blobs and log.
async fn runs_of_live_sandboxes(store: &dyn Store) -> Result<BTreeSet<RunId>, StoreError> {
    let is_live = |record: &Record| record.ending().is_none();
    Ok(stored(store).await?.into_iter().filter(is_live).flat_map(|record| record.former_runs).collect())
}

/// Finds the run up to which runs must go for the others to fit into `keep_bytes`. The newest run always stays.
async fn newest_too_many(store: &dyn Store, expiry: &Expiry, keep_bytes: u64) -> Result<Option<Age>, StoreError> {
    let all = Expiry { up_to: Some(Age::up_to(Millis::MAX)), ..expiry.clone() };
    let mut bytes = store.counted_bytes(&all).await?;
    let mut going = None;
    let mut last = None;
    while bytes > keep_bytes || going != last {
        let page = store.expired_runs(&all, Expired::OthersWithBlobs, last.unwrap_or(Age::OLDEST), PAGE).await?;
        if page.is_empty() {
            break;
        }
        for run in page {
            // The run before this one is too many, and is now known not to be the newest.
            going = last;
            if bytes <= keep_bytes {
                return Ok(going);
            }
            bytes = bytes.saturating_sub(run.bytes);
            last = Some(Age::of(&run.summary));
        }
    }
    Ok(going)
}

/// One pass over the expired runs.
pub(super) struct ExpiredRuns<'a> {
    own: &'a OwnRuns,
    expiry: &'a Expiry,
    /// The lists that are left, the current one last.
    lists: Vec<Expired>,
    after: Age,
}

impl<'a> ExpiredRuns<'a> {
    pub(super) fn new(own: &'a OwnRuns, expiry: &'a Expiry) -> Self {
        let lists = [expiry.up_to.map(|_| Expired::Others), expiry.sandboxes_up_to_ms.map(|_| Expired::Sandboxes)];
        Self { own, expiry, lists: lists.into_iter().flatten().collect(), after: Age::OLDEST }
    }

    /// Returns the next runs that one transaction can delete, or a single larger run.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<ExpiredRun>>, StoreError> {
        while let Some(which) = self.lists.last() {
            let mut runs = self.own.shared.store.expired_runs(self.expiry, *which, self.after, PAGE).await?;
            let mut bytes = 0;
            let fitting = runs.iter().take_while(|run| {
                bytes += run.bytes;
                bytes <= GROUP_BYTES_MAX
            });
            runs.truncate(fitting.count().max(1));
            if let Some(last) = runs.last() {
                self.after = Age::of(&last.summary);
                return Ok(Some(runs));
            }
            self.lists.pop();
            self.after = Age::OLDEST;
        }
        Ok(None)
    }

    /// Deletes the next runs, and returns those that are gone. The others are in use.
    pub(super) async fn delete_next(&mut self) -> Result<Option<Vec<ExpiredRun>>, CleanupError> {
        let own = self.own;
        let _no_pin = own.deleting.lock().await;
        let Some(mut runs) = self.next().await? else { return Ok(None) };
        let gone = own.delete_unpinned(runs.iter().map(|run| run.summary.run).collect()).await?;
        runs.retain(|run| gone.contains(&run.summary.run));
        Ok(Some(runs))
    }
}
