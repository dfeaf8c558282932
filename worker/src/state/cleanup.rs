//! Work that continues after a step has finished: its container is removed, or cleaned for the next step. These
//! cleanups run in the background. Their number is limited, and the worker waits for them before it exits.

use std::sync::Arc;

use longshore_protocol::process::Tasks;
use tokio::sync::Semaphore;

use crate::metrics::CLEANUPS;

/// How many cleanups may be unfinished for each slot. At this limit, a finished step keeps its slot until a cleanup
/// ends, so that an Engine that removes containers more slowly than it starts them is not overloaded.
const CLEANUPS_PER_SLOT: usize = 2;

/// The cleanups that are running.
pub(crate) struct Cleanups {
    tasks: Tasks,
    permits: Arc<Semaphore>,
}

impl Cleanups {
    pub(crate) fn new(slots: u32) -> Self {
        Self { tasks: Tasks::new(), permits: Arc::new(Semaphore::new(slots as usize * CLEANUPS_PER_SLOT)) }
    }

    /// Starts the cleanup of a step. Waits while there are too many.
    pub(crate) async fn start(&self, work: impl Future<Output = ()> + Send + 'static) {
        let permit = Arc::clone(&self.permits).acquire_owned().await;
        let permit = permit.expect("INVARIANT: the semaphore is never closed");
        metrics::gauge!(CLEANUPS).increment(1.0);
        self.tasks.spawn(async move {
            work.await;
            metrics::gauge!(CLEANUPS).decrement(1.0);
            drop(permit);
        });
    }

    /// Starts a cleanup without waiting. For callers that start only a few cleanups.
    pub(crate) fn start_now(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(work);
    }

    /// Runs a cleanup to its end, even if the caller is dropped.
    pub(crate) async fn run(&self, work: impl Future<Output = ()> + Send + 'static) {
        if let Err(panic) = self.tasks.spawn(work).await {
            tracing::error!(%panic, "a cleanup panicked");
        }
    }

    /// Waits until all cleanups are done. Call when no more can start.
    pub(crate) async fn wait(&self) {
        self.tasks.close();
        self.tasks.wait().await;
    }
}
