//! Keeps the [list of snapshots](crate::state::snapshots) up to date: lists them when the worker starts and whenever
//! changes may have been missed, and follows the Engine's events in between.

use std::sync::Arc;

use longshore_engine::{Engine, SnapshotChange};
use tokio::sync::mpsc;

use crate::state::context::Context;

/// Refreshes the list of snapshots, and returns a channel with all later changes. After an error, the old list is kept.
pub(super) async fn list<E: Engine>(context: &Context<E>) -> Option<mpsc::Receiver<SnapshotChange>> {
    context.snapshots.begin_listing();
    match context.engine.watch_snapshots().await {
        Ok(watch) => {
            context.snapshots.end_listing(Some(watch.here));
            Some(watch.changes)
        }
        Err(error) => {
            context.snapshots.end_listing(None);
            context.note_engine_error(&error);
            tracing::debug!(%error, "cannot list the snapshots");
            None
        }
    }
}

/// Follows the changes until the worker has stopped.
pub(super) async fn run<E: Engine>(context: Arc<Context<E>>, mut changes: Option<mpsc::Receiver<SnapshotChange>>) {
    let stopped = context.shutdown.stopped.clone();
    let following = async {
        loop {
            // Leave at least one heartbeat interval between listings, in case the Engine closes each event stream
            // immediately.
            let pause = tokio::time::sleep(context.config.heartbeat);
            if let Some(changes) = changes.take() {
                follow(&context, changes).await;
            }
            pause.await;
            context.engine_back().await;
            changes = list(&context).await;
        }
    };
    let _: Option<()> = stopped.run_until_cancelled(following).await;
}

/// Applies snapshot changes from the Engine's events. Returns when events may have been missed, so that a new listing
/// is needed.
async fn follow<E: Engine>(context: &Context<E>, mut changes: mpsc::Receiver<SnapshotChange>) {
    let mut reachable = context.reachable.subscribe();
    loop {
        tokio::select! {
            biased;
            change = changes.recv() => match change {
                Some(change) => context.snapshots.apply(change),
                None => return,
            },
            // Stop following events when the Engine becomes unreachable. An Engine that went away sends no more events,
            // and a TCP connection may not show that.
            _ = reachable.wait_for(|reachable| !*reachable) => return,
        }
    }
}
