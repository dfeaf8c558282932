//! Finds the blobs that no run refers to: uploads that no run has used, and the layers of runs that have ended.
//!
//! Only a listing finds them. Each cleanup lists some of the blob store's 256 folders, and the next one continues there.

use std::collections::BTreeSet;

use longshore_core::journal::Millis;
use longshore_protocol::BlobHash;
use longshore_storage::blobs::FoundBlob;

use super::own_runs::CleanupError;
use super::release::Pass;

/// A cleanup lists at least this many folders. With a cleanup every ten minutes, each folder is listed once a day.
const FOLDERS_MIN: usize = 2;

/// A cleanup lists more folders until it has seen this many blobs. So a small store is listed whole each time.
const BLOBS_MIN: usize = 5000;

/// How many blobs are looked up in the index at a time.
const PAGE: usize = 1000;

/// The folder with which a process begins. It moves on with the time, so that coordinators which are often restarted
/// still reach every folder.
pub(super) fn first_folder(now: Millis, interval_ms: u64) -> u8 {
    (now / interval_ms * FOLDERS_MIN as u64).to_le_bytes()[0]
}

impl Pass<'_> {
    /// Removes the unused blobs in the folders from `first` on. Returns the folder with which to continue.
    pub(super) async fn sweep(&mut self, first: u8) -> Result<u8, CleanupError> {
        if self.uploaded_before == 0 {
            return Ok(first);
        }
        let blobs = &self.own.shared.blobs;
        let mut folders = Vec::from_iter(blobs.folders().await?);
        folders.sort_by_key(|folder| folder.wrapping_sub(first));
        let mut seen = 0;
        let mut old = Vec::new();
        let mut next = first;
        for (listed, folder) in folders.into_iter().enumerate() {
            // A coordinator with a full disk stays paused until it has found something to delete.
            if listed >= FOLDERS_MIN && seen >= BLOBS_MIN && !blobs.is_disk_low().await {
                next = folder;
                break;
            }
            let found = blobs.in_folder(folder).await?;
            seen += found.len();
            old.extend(found.into_iter().filter(|blob| blob.uploaded_at_ms <= self.uploaded_before));
            if old.len() >= PAGE {
                self.remove_unused(&std::mem::take(&mut old)).await?;
            }
        }
        self.remove_unused(&old).await?;
        Ok(next)
    }

    async fn remove_unused(&mut self, old: &[FoundBlob]) -> Result<(), CleanupError> {
        for page in old.chunks(PAGE) {
            let unused = self.unused_among(page).await?;
            for found in page {
                if unused.contains(&found.blob.hash) {
                    self.remove_blob(found, self.uploaded_before).await?;
                }
            }
        }
        Ok(())
    }

    async fn unused_among(&mut self, found: &[FoundBlob]) -> Result<BTreeSet<BlobHash>, CleanupError> {
        let mut blobs: Vec<BlobHash> = found.iter().map(|found| found.blob.hash.clone()).collect();
        loop {
            let referenced = self.own.shared.store.referenced_blobs(&blobs).await?;
            blobs.retain(|blob| !referenced.contains(blob));
            if blobs.is_empty() || !self.in_use.read(self.own).await? {
                return Ok(self.in_use.unused_blobs(blobs).await?.into_iter().collect());
            }
        }
    }
}
