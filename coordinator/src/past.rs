//! Reads a run from a store that this process does not write.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use longshore_core::journal::Entry;
use longshore_core::lineage::lineage;
use longshore_core::view::StepView;
use longshore_pipeline::{Pipeline, SnapshotRule};
use longshore_protocol::debug::Lineage;
use longshore_protocol::{ExecutionId, RunId, WorkerId};
use longshore_repositories::Repositories;
use longshore_service::Service;
use longshore_storage::blobs::Blobs;
use longshore_storage::history::History;
use longshore_storage::logs::chunks::ChunkFiles;
use longshore_storage::store::sqlite::SqliteStore;
use longshore_storage::store::{Store, StoreError};

/// What a new process needs to continue a past run.
#[derive(Debug)]
pub struct PastRun {
    /// The pipeline as it was submitted.
    pub pipeline: Pipeline,
    /// The highest recorded value of the counter that the run's worker increments each time it starts (P10).
    pub last_start: u64,
    /// The step executions whose snapshots are kept after the run (`snapshot: always`). The set includes rebuilds, and
    /// matrix instances that were created at run time.
    pub lasting: BTreeSet<ExecutionId>,
}

/// Reads a past run from its own store. Returns `None` if the run's process ended before it saved the run.
pub async fn past(store_file: &Path, run: RunId, worker: &WorkerId) -> Result<Option<PastRun>, StoreError> {
    let store = SqliteStore::open_to_read(store_file)?;
    let read = tokio::try_join!(store.entries_of(run), store.journal_of_workers());
    store.close().await;
    let (of_run, of_workers) = read?;
    let lasting = lasting_executions(&of_run);
    let pipeline = of_run.into_iter().find_map(|entry| match entry {
        Entry::Submitted { pipeline, .. } => Some(*pipeline),
        _ => None,
    });
    // Count every start of the worker, even after the run's last journal entry, because the worker may have started
    // without executing anything.
    let starts = of_workers.into_iter().filter_map(|row| match row.entry {
        Entry::Joined { worker: joined, incarnation, .. } if joined == *worker => Some(incarnation.start),
        _ => None,
    });
    let last_start = starts.max().unwrap_or(0);
    Ok(pipeline.map(|pipeline| PastRun { pipeline, last_start, lasting }))
}

/// A step of a past run and its ancestors, for a debug session without a coordinator. The error is a message for the
/// user.
pub async fn past_lineage(store_file: &Path, run: RunId, step: &StepView) -> Result<Lineage, String> {
    let store = SqliteStore::open_to_read(store_file).map_err(|error| error.to_string())?;
    let entries = (&store as &dyn Store).entries_of_step(run, &step.step).await;
    store.close().await;
    lineage(run, step.execution, &entries.map_err(|error| error.to_string())?)
}

fn lasting_executions(entries: &[Entry]) -> BTreeSet<ExecutionId> {
    let mut lasting = BTreeSet::new();
    for entry in entries {
        match entry {
            Entry::Submitted { run, pipeline, .. } => {
                let steps = pipeline.steps.iter().filter(|step| step.snapshot == SnapshotRule::Always);
                lasting.extend(steps.map(|step| ExecutionId::of_step(*run, &step.name)));
            }
            Entry::Evaluated { run, execution, evaluation } if lasting.contains(execution) => {
                lasting.extend(evaluation.instances().iter().map(|step| ExecutionId::of_step(*run, &step.name)));
            }
            Entry::RebuildStarted { execution, rebuild, .. } if lasting.contains(execution) => {
                lasting.insert(*rebuild);
            }
            Entry::Evaluated { .. }
            | Entry::RebuildStarted { .. }
            | Entry::CancelAsked { .. }
            | Entry::StepCancelAsked { .. }
            | Entry::ApprovalAsked { .. }
            | Entry::Approved { .. }
            | Entry::RetryAsked { .. }
            | Entry::EventsProcessed { .. }
            | Entry::Joined { .. }
            | Entry::WorkerReturned { .. }
            | Entry::LeaseEnded { .. }
            | Entry::Dispatched { .. }
            | Entry::Accepted { .. }
            | Entry::Started { .. }
            | Entry::Ended { .. }
            | Entry::Retried { .. }
            | Entry::Settled { .. }
            | Entry::RunSettled { .. }
            | Entry::LogClosed { .. }
            | Entry::SnapshotDropped { .. }
            | Entry::Released { .. }
            | Entry::FilesLost { .. }
            | Entry::Transferred { .. }
            | Entry::ImageResolved { .. }
            | Entry::DatasetPinned { .. }
            | Entry::WorkerLeft { .. }
            | Entry::ClockJumped { .. }
            | Entry::Reused { .. }
            | Entry::Followed { .. }
            | Entry::Detached { .. }
            | Entry::RowsPrepared { .. }
            | Entry::RowOpened { .. }
            | Entry::RowClosed { .. }
            | Entry::RowsReopened { .. } => {}
        }
    }
    lasting
}

/// Builds a read-only API for the store that contains `run`. It lets `longshore show` and `longshore logs` work without
/// a running coordinator.
pub fn reader(history: &History, run: RunId) -> Result<longshore_http::Router, StoreError> {
    let file = history.store_file(run);
    let blobs = history.blobs_of(run);
    let store = Arc::new(SqliteStore::open_to_read(&file)?);
    let service = Service::new(store, Blobs::without_uploads(&blobs), ChunkFiles::in_blobs(&blobs));
    let service = Arc::new(service.with_history(Some(history.clone().beside(&file))));
    let repositories = Arc::new(Repositories::new(Arc::clone(&service), None));
    Ok(longshore_api::router(service, repositories, None, None))
}
