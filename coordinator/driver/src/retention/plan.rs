//! The limits of a cleanup, and which runs, snapshots and blobs they delete among local runs.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use longshore_core::view::RunSummary;
use longshore_protocol::{BlobHash, RunId};
use longshore_storage::blobs::Blobs;
use longshore_storage::store::StoreError;
use longshore_wire::retention::Garbage;

use super::kept::KeptRun;
use super::own_runs::CleanupError;
use super::references::References;

/// The default grace period for unreferenced uploads and for the queues of lost workers. A day is longer than the time
/// from any upload to the submission of its run, and longer than most repairs of a host.
const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// How many runs and how many snapshots the report of a cleanup lists. A fleet can have millions of either.
pub(super) const NAMED_MAX: usize = 10_000;

/// How long things are kept. The default deletes no run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// How long a run is kept after it has settled.
    pub keep_ms: Option<u64>,
    /// How long the run of an ended sandbox is kept on a fleet, unless the other limits delete it earlier.
    pub sandboxes_ms: Option<u64>,
    /// Keeps only the newest runs that fit into this many bytes, with their logs and blobs. Protected runs do not
    /// count.
    pub keep_bytes: Option<u64>,
    /// Whether snapshots count towards `keep_bytes`. This is for local runs, where no disk usage threshold removes
    /// snapshots.
    pub count_snapshots: bool,
    /// How long an unreferenced blob is kept after its last upload.
    pub uploads_ms: u64,
    /// How long a worker's queues are kept after its lease has ended.
    pub queues_ms: u64,
}

impl Default for Retention {
    fn default() -> Self {
        Self {
            keep_ms: None,
            sandboxes_ms: None,
            keep_bytes: None,
            count_snapshots: false,
            uploads_ms: DAY_MS,
            queues_ms: DAY_MS,
        }
    }
}

impl Retention {
    /// The runs that are too old or exceed `keep_bytes`, oldest first. The newest run never expires because of its
    /// size.
    pub async fn expired(
        &self,
        runs: &[KeptRun],
        is_protected: impl Fn(&RunSummary) -> bool,
        references: &mut References,
        now_ms: u64,
    ) -> Result<Vec<RunId>, StoreError> {
        let mut runs: Vec<&KeptRun> = runs.iter().filter(|run| !is_protected(&run.summary)).collect();
        runs.sort_by_key(|run| Reverse((run.changed_at_ms(), run.summary.run)));
        let sizes = match self.keep_bytes {
            Some(_) => references.sizes(&runs, self.count_snapshots).await?,
            None => vec![0; runs.len()],
        };
        let mut bytes = 0;
        let mut expired = Vec::new();
        for (newer, (run, own)) in runs.into_iter().zip(sizes).enumerate() {
            bytes += run.bytes + own;
            let is_old = self.keep_ms.is_some_and(|keep| run.changed_at_ms().saturating_add(keep) <= now_ms);
            if is_old || (newer > 0 && self.keep_bytes.is_some_and(|keep| bytes > keep)) {
                expired.push(run.summary.run);
            }
        }
        expired.reverse();
        Ok(expired)
    }

    /// The cutoff time for deleting unreferenced blobs. Blobs that were uploaded later are kept.
    pub fn uploaded_before(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.uploads_ms)
    }
}

/// Builds a report of the `deleted` runs and of the snapshots that no other run refers to. As a side effect, later
/// queries of `references` consider only `runs` (see [`References::choose`]).
pub async fn garbage_of(
    runs: &[KeptRun],
    deleted: &BTreeSet<RunId>,
    references: &mut References,
) -> Result<Garbage, StoreError> {
    let gone: Vec<_> = runs.iter().filter(|run| deleted.contains(&run.summary.run)).collect();
    let bytes = gone.iter().map(|run| run.bytes).sum();
    let summaries = gone.iter().map(|run| run.summary.clone());
    let mut garbage = Garbage { runs: summaries.collect(), bytes, ..Garbage::default() };
    references.choose(runs.iter(), deleted).await?;
    let mut page = references.unused_snapshots(None).await?;
    while !page.is_empty() {
        let named = page.len().min(NAMED_MAX - garbage.snapshots.len());
        garbage.snapshots.extend(page[..named].iter().cloned());
        garbage.more_snapshots += (page.len() - named) as u64;
        page = references.unused_snapshots(page.last()).await?;
    }
    Ok(garbage)
}

/// Adds the unused blobs to the report. A blob is unused if no remaining run refers to it, it was not uploaded
/// recently, and it is not in `in_use`. If the blob store `from` is given, the blobs are also deleted from it.
pub async fn add_blobs(
    garbage: &mut Garbage,
    references: &mut References,
    uploaded_before: u64,
    in_use: &BTreeSet<BlobHash>,
    from: Option<&Blobs>,
) -> Result<(), CleanupError> {
    let mut page = references.unused_blobs(None, uploaded_before).await?;
    while !page.is_empty() {
        for blob in &page {
            if in_use.contains(&blob.hash) {
                continue;
            }
            if let Some(blobs) = from {
                blobs.remove(blob, uploaded_before).await?;
            }
            garbage.blobs += 1;
            garbage.bytes += blob.bytes;
        }
        page = references.unused_blobs(page.last(), uploaded_before).await?;
    }
    Ok(())
}

/// Like [`add_blobs`], but for the recently uploaded blobs of the deleted runs. Call this when the disk is nearly full,
/// after calling [`add_blobs`] with the cutoff `removed_before`. A blob that was uploaded again after the last deleted
/// run ended is kept, because a new run needs it.
pub async fn add_recent_blobs(
    garbage: &mut Garbage,
    references: &mut References,
    removed_before: u64,
    runs: &[KeptRun],
    in_use: &BTreeSet<BlobHash>,
    from: Option<&Blobs>,
) -> Result<(), CleanupError> {
    let deleted: BTreeSet<RunId> = garbage.runs.iter().map(|summary| summary.run).collect();
    let ends = runs.iter().filter(|run| deleted.contains(&run.summary.run)).map(KeptRun::changed_at_ms);
    // Delete nothing if `removed_before` is zero, which means that the blobs belong to another database.
    let Some(last_end) = ends.max().filter(|_| removed_before > 0) else { return Ok(()) };
    references.narrow_to_going(removed_before).await?;
    add_blobs(garbage, references, last_end, in_use, from).await
}
