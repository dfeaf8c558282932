//! Finds the blobs and snapshots that are needed although the store's index has no reference to them.

use std::collections::BTreeSet;

use longshore_documents::repositories::CacheEntries;
use longshore_protocol::process::wall_ms;
use longshore_protocol::{BlobHash, SnapshotId};

use super::own_runs::{CleanupError, OwnRuns};
use super::references::References;
use super::scan::{Found, Scan};
use crate::request::Request;

/// What unrecorded runs and the entries of `actions/cache` need. It is read only once a cleanup has found something to
/// delete.
///
/// INVARIANT: the index is asked about a blob or snapshot after this was read. Otherwise a run that another leader
/// records in between would be in neither.
#[derive(Default)]
pub(super) struct InUse {
    is_read: bool,
    /// Whether a run cannot be read. No blob is then known to be unused.
    is_incomplete: bool,
    blobs: BTreeSet<BlobHash>,
    of_runs: References,
}

impl InUse {
    /// Reads what is in use, unless that was done. Returns whether it was read now.
    pub(super) async fn read(&mut self, own: &OwnRuns) -> Result<bool, CleanupError> {
        if self.is_read {
            return Ok(false);
        }
        // A blob is first uploaded, then used by an unfinished run, and finally referred to by a stored record. Check
        // these stages in the same order, so that a blob that moves to the next stage meanwhile is not missed.
        let store = &*own.shared.store;
        self.blobs = own.ask(|reply| Request::BlobsInUse { reply }).await?;
        self.blobs.extend(CacheEntries::blobs(store, wall_ms()).await?);
        let reading = self.of_runs.new_reading();
        let mut scan = Scan::of_all(store);
        while let Some(found) = scan.next().await? {
            match found {
                Found::Named(_, named) => self.of_runs.add_to(reading, named).await?,
                Found::End(_) => {}
                Found::Unreadable(run, error) => {
                    tracing::warn!(%run, %error, "no blob is deleted while this run cannot be read");
                    self.is_incomplete = true;
                }
            }
        }
        self.is_read = true;
        Ok(true)
    }

    /// Returns those of these blobs that are not in use.
    pub(super) async fn unused_blobs(&mut self, mut blobs: Vec<BlobHash>) -> Result<Vec<BlobHash>, CleanupError> {
        blobs.retain(|blob| !self.is_incomplete && !self.blobs.contains(blob));
        let named = self.of_runs.named_among(blobs.iter().map(BlobHash::as_str).collect()).await?;
        blobs.retain(|blob| !named.contains(blob.as_str()));
        Ok(blobs)
    }

    /// Returns the names of those of these snapshots that are in use.
    pub(super) async fn snapshots_among(
        &mut self,
        snapshots: Vec<&SnapshotId>,
    ) -> Result<BTreeSet<String>, CleanupError> {
        Ok(self.of_runs.named_among(snapshots.into_iter().map(SnapshotId::as_str).collect()).await?)
    }
}
