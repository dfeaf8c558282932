//! Finds the snapshots that the rows of a past run keep for a retry (P32).

use std::collections::BTreeSet;
use std::path::Path;

use longshore_core::journal::snapshots_left;
use longshore_pipeline::{Pipeline, RowId};
use longshore_protocol::{RunId, SnapshotId};
use longshore_storage::store::sqlite::SqliteStore;
use longshore_storage::store::{Store, StoreError};

/// How many rows are read at a time, each with a few kilobytes of entries.
const PAGE_ROWS: u32 = 100;

/// Reads from a run's own store which snapshots its rows have not removed.
pub async fn kept_answers(store_file: &Path, run: RunId, of: &Pipeline) -> Result<BTreeSet<SnapshotId>, StoreError> {
    let store = SqliteStore::open_to_read(store_file)?;
    let kept = read(&store, run, of).await;
    store.close().await;
    kept
}

async fn read(store: &dyn Store, run: RunId, pipeline: &Pipeline) -> Result<BTreeSet<SnapshotId>, StoreError> {
    let mut kept = BTreeSet::new();
    for head in pipeline.steps.iter().filter(|step| step.for_each.is_some()) {
        let mut after = RowId::default();
        loop {
            let page = store.rows_keeping(run, &head.name, after, PAGE_ROWS).await?;
            let Some((last, _)) = page.last() else { break };
            after = *last;
            for (_, journal) in page {
                let rows = journal.rows()?;
                kept.extend(snapshots_left(rows.iter().map(|row| &row.entry)).map(|(.., id)| id.clone()));
            }
        }
    }
    Ok(kept)
}
