//! Adds the runs that are done to the store's index of references.
//!
//! The writer does not do this in the transaction that ends a run: the run may have a million data rows, and an older
//! leader would not do it at all. The store knows which runs are unrecorded, so a crash only delays this work.

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use longshore_protocol::{BlobHash, RunId};
use longshore_storage::store::cleanup::{CleanupChange, NewReference, Target, UnrecordedRun};
use longshore_wire::repositories::tenant_of_repository;

use super::own_runs::{CleanupError, OwnRuns};
use super::scan::{Found, Scan};

/// How many runs and how many references one transaction records. Every result waits for that transaction.
const RUNS_MAX: usize = 250;
const REFERENCES_MAX: usize = 1000;

/// How many blobs one transaction gets the sizes of.
const MEASURED_MAX: u32 = 1000;

/// The limit of a cleanup's concurrent requests to the blob store.
pub(super) const REQUESTS_MAX: usize = 16;

/// Records at most `limit` runs that are done, and returns whether there may be more. A run whose journal cannot be read
/// stays unrecorded, and so is never deleted.
pub(super) async fn record(own: &OwnRuns, mut limit: u64) -> Result<bool, CleanupError> {
    let mut scan = Scan::of_done(&*own.shared.store);
    let mut references = Vec::new();
    let mut runs = Vec::new();
    while limit > 0
        && let Some(found) = scan.next().await?
    {
        match found {
            Found::Named(summary, named) => {
                let tenant = tenant_of_repository(&summary.tenant).unwrap_or(&summary.tenant);
                let blobs = named.blobs.into_iter().map(Target::Blob);
                let snapshots = named.snapshots.into_iter().map(|(id, kept)| Target::Snapshot(id, kept));
                for target in blobs.chain(snapshots) {
                    let submitted_at_ms = summary.submitted_at_ms;
                    references.push(NewReference { run: summary.run, tenant: tenant.into(), submitted_at_ms, target });
                    if references.len() == REFERENCES_MAX {
                        save(own, &mut references, &mut runs).await?;
                    }
                }
            }
            Found::End(run) => {
                runs.push(run);
                limit -= 1;
            }
            Found::Unreadable(run, error) => tracing::debug!(%run, %error, "cannot record a run"),
        }
        if runs.len() == RUNS_MAX {
            save(own, &mut references, &mut runs).await?;
        }
    }
    save(own, &mut references, &mut runs).await?;
    Ok(limit == 0)
}

/// Saves and empties both lists. INVARIANT: a run is marked as recorded with its last references or later.
async fn save(
    own: &OwnRuns,
    references: &mut Vec<NewReference>,
    runs: &mut Vec<UnrecordedRun>,
) -> Result<(), CleanupError> {
    let mut changes = Vec::new();
    if !references.is_empty() {
        changes.push(CleanupChange::References(std::mem::take(references)));
    }
    if !runs.is_empty() {
        let ids: Vec<RunId> = runs.iter().map(|run| run.summary.run).collect();
        let sizes = own.shared.store.sizes_of_runs(&ids).await?;
        let sizes = ids.iter().map(|run| sizes.get(run).copied().unwrap_or(0));
        changes.push(CleanupChange::Recorded(runs.drain(..).zip(sizes).collect()));
    }
    if changes.is_empty() { Ok(()) } else { own.save(changes).await }
}

/// Adds the sizes of the blobs that have become referenced. A missing blob has none.
pub(super) async fn measure_blobs(own: &OwnRuns) -> Result<(), CleanupError> {
    loop {
        let blobs = own.shared.store.unmeasured_blobs(MEASURED_MAX).await?;
        if blobs.is_empty() {
            return Ok(());
        }
        let measure = |hash: BlobHash| async move {
            let bytes = own.shared.blobs.find(&hash).await?.map_or(0, |found| found.blob.bytes);
            Ok::<_, CleanupError>((hash, bytes))
        };
        let sizes = stream::iter(blobs).map(measure).buffer_unordered(REQUESTS_MAX).try_collect().await?;
        own.save(vec![CleanupChange::Measured(sizes)]).await?;
    }
}
