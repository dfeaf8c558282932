//! Serves a debug session for a run that `longshore run` executed. The session uses a worker inside this process, and
//! needs no coordinator.

use std::sync::Arc;

use longshore_protocol::RunId;
use longshore_protocol::broker::memory::MemoryBroker;
use longshore_protocol::debug::{DebugInput, DebugOrder, DebugOutput};
use longshore_worker::{Config as WorkerConfig, Worker};
use tokio::sync::mpsc;

use super::{FoundEngine, cleanup, worker_config};
use crate::daemon::worker_failure;
use crate::failure::Failure;
use crate::state_dir::{LockNote, StateDir, unusable};

/// Serves the session until its command ends or `outputs` is closed.
pub(crate) async fn debug(
    state: &StateDir,
    found: FoundEngine,
    order: DebugOrder,
    inputs: mpsc::Receiver<DebugInput>,
    outputs: mpsc::Sender<DebugOutput>,
) -> Result<(), Failure> {
    // Create a lock file as if this debug session were a run. If this process is killed, the next run finds the stale
    // lock and removes the session's container.
    let id = RunId::new();
    let note = LockNote { engine: found.info.id, lasting: Vec::new() };
    let lock = state.lock(id, &note).map_err(|error| unusable(state.root(), &error))?;
    let config = WorkerConfig { parked_max: Some(0), ..worker_config(state, id, 1, 0) };
    super::engine::open_store(&found.engine, state, id);
    let served = async {
        let worker = Worker::open(config, Arc::new(MemoryBroker::new()), found.engine.clone()).await?;
        worker.debug(order, inputs, outputs).await
    };
    let served = served.await;
    cleanup::leave(state, &found.engine, id, &note, lock).await;
    served.map_err(|error| worker_failure(&error))
}
