//! Turns the files of a container into a snapshot, and removes snapshots.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use longshore_engine::{Cleaned, ContainerName, Engine, EngineError};
use longshore_protocol::SnapshotId;
use longshore_protocol::reuse::ContainerUse;
use tokio::time::Instant;

use super::{Condition, Workspace};
use crate::metrics::COMMITS;
use crate::policy::Cause;
use crate::state::context::Context;

/// A successful commit.
pub(crate) struct Committed {
    pub(crate) bytes: Option<u64>,
    /// The commit's duration, excluding earlier tries and time spent in the queue.
    pub(super) took: Duration,
    /// A note for the step's log.
    pub(crate) note: Option<String>,
    /// Whether an earlier try got no response and might still be running. If so, no step is allowed to continue in the
    /// container.
    pub(super) in_doubt: bool,
}

impl Workspace {
    /// Cleans and commits the container. P16: call only after the command's output and result are on disk, because
    /// cleaning makes the supervisor discard them.
    pub(crate) async fn commit<E: Engine>(
        &mut self,
        context: &Context<E>,
        id: &SnapshotId,
        cause: Cause,
    ) -> Result<Committed, EngineError> {
        // Never reset this container for a sibling, because the commit might still be running when the reset begins.
        self.lose(ContainerUse::FilesKept);
        if self.supervised {
            self.clean(context).await;
        }
        let committed = commit(context, &self.container, id, cause).await?;
        self.chain.record_commit(committed.bytes, committed.took);
        if committed.in_doubt {
            self.doubt();
        }
        Ok(committed)
    }

    /// Cleans the container before a commit. An Engine's commit ignores sockets: if a step replaced a file by a socket,
    /// the old file would be in the snapshot. Cleaning deletes the socket. A child step then sees neither the socket
    /// nor the old file, whether it reuses the container or starts from the snapshot.
    async fn clean<E: Engine>(&mut self, context: &Context<E>) {
        match clean(context, &self.container).await {
            Ok(()) if self.condition == Condition::Used => self.condition = Condition::Clean,
            Ok(()) => {}
            Err(_) => self.condition = Condition::Spent,
        }
    }
}

/// Cleans a container for a child. The error says why no child can continue in it.
pub(super) async fn clean<E: Engine>(context: &Context<E>, container: &ContainerName) -> Result<(), String> {
    let because = match context.engine.clean(container).await {
        Ok(Cleaned::Ready) => return Ok(()),
        Ok(Cleaned::Unfit { because }) => because,
        Err(error) => {
            context.note_engine_error(&error);
            error.to_string()
        }
    };
    tracing::info!(%container, because, "no child can continue in a container");
    Err(because)
}

/// Commits a container in which no command runs, or a sandbox whose processes are paused (promise 6).
pub(crate) async fn commit<E: Engine>(
    context: &Context<E>,
    container: &ContainerName,
    id: &SnapshotId,
    cause: Cause,
) -> Result<Committed, EngineError> {
    let tries = AtomicU32::new(0);
    let call = || async {
        tries.fetch_add(1, Ordering::Relaxed);
        let _permit = context.call_limits.commit.acquire().await;
        let began = Instant::now();
        let committed = match cause {
            Cause::Sandbox => Box::pin(context.engine.commit_held(container, id)).await,
            _ => context.engine.commit(container, id).await,
        };
        committed.map(|committed| (committed, began.elapsed()))
    };
    let (committed, took) = context.retrying("commit", call).await?;
    crate::metrics::committed(took, committed.bytes);
    context.costs().add_commit(took);
    metrics::counter!(COMMITS, "cause" => cause.word()).increment(1);
    tracing::debug!(snapshot = %id, bytes = committed.bytes, cause = cause.word(), "committed");
    context.snapshots.add(id);
    let in_doubt = tries.load(Ordering::Relaxed) > 1;
    Ok(Committed { bytes: committed.bytes, took, note: committed.note, in_doubt })
}

/// Removes a snapshot that nobody needs, and the idle containers that were created from it. If that fails, heartbeats
/// keep listing the snapshot.
pub(crate) async fn remove_snapshot<E: Engine>(context: &Context<E>, id: &SnapshotId) {
    context.pool.discard_spares(|fork| fork.snapshot == *id).await;
    match context.retrying("remove_snapshot", || context.engine.remove_snapshot(id)).await {
        Ok(()) => context.snapshots.remove(id),
        Err(error) => tracing::warn!(snapshot = %id, %error, "cannot remove a snapshot"),
    }
}
