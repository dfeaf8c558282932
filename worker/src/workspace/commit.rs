//! Turns the files of a container into a snapshot, and removes snapshots.

use longshore_engine::{Cleaned, Committed, ContainerName, Engine, EngineError, SnapshotForm};
use longshore_protocol::SnapshotId;
use tokio::time::Instant;

use super::Workspace;
use crate::disk::records::AttemptKey;
use crate::metrics::{COMMITS, SNAPSHOTS};
use crate::policy::Cause;
use crate::state::context::Context;
use crate::state::pool::Next;

impl Workspace {
    /// Turns the container into a snapshot. P16: call only after the command's output and result are on disk, because
    /// the supervisor discards them.
    pub(crate) async fn commit<E: Engine>(
        &mut self,
        context: &Context<E>,
        attempt: AttemptKey,
        id: &SnapshotId,
        cause: Cause,
    ) -> Result<Committed, EngineError> {
        if let Some(Next::Reset(spare)) = &mut self.next {
            // The container now waits for the snapshot's children, and is of no use once those are done.
            (spare.is_sealed, spare.fork.parent, spare.fork.snapshot) = (true, Some(attempt), id.clone());
        }
        commit(context, &self.container, id, cause, self.form).await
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

/// Makes a snapshot of a container in which no command runs, which takes its files away. Only a sandbox, whose
/// processes must be paused, keeps them (promise 6).
pub(crate) async fn commit<E: Engine>(
    context: &Context<E>,
    container: &ContainerName,
    id: &SnapshotId,
    cause: Cause,
    form: SnapshotForm,
) -> Result<Committed, EngineError> {
    let call = || async {
        let _permit = context.call_limits.commit.acquire().await;
        let began = Instant::now();
        let committed = match cause {
            Cause::Sandbox => Box::pin(context.engine.commit_held(container, id)).await,
            _ => context.engine.seal(container, id, form, context.disk.dir()).await,
        };
        committed.map(|committed| (committed, began.elapsed()))
    };
    let (committed, took) = context.retrying("commit", call).await?;
    crate::metrics::committed(took, committed.bytes);
    context.costs().add_commit(took);
    metrics::counter!(COMMITS, "cause" => cause.word()).increment(1);
    let way: &str = committed.way.into();
    metrics::counter!(SNAPSHOTS, "way" => way).increment(1);
    tracing::debug!(snapshot = %id, bytes = committed.bytes, way, cause = cause.word(), "committed");
    context.snapshots.add(id);
    Ok(committed)
}

/// Makes sure that a snapshot has a form, if the Engine has the snapshot.
pub(crate) async fn ensure_form<E: Engine>(
    context: &Context<E>,
    id: &SnapshotId,
    form: SnapshotForm,
) -> Result<(), EngineError> {
    context.retrying("commit", || context.engine.ensure_form(id, form, context.disk.dir())).await
}

/// Removes a snapshot that nobody needs, and the idle containers that were created from it. If that fails, heartbeats
/// keep listing the snapshot.
pub(crate) async fn remove_snapshot<E: Engine>(context: &Context<E>, id: &SnapshotId) {
    context.pool.discard_spares(|fork| fork.snapshot == *id).await;
    match context.retrying("remove_snapshot", || context.engine.remove_snapshot(id)).await {
        Ok(()) => context.snapshots.remove(id),
        Err(error) => return tracing::warn!(snapshot = %id, %error, "cannot remove a snapshot"),
    }
    context.host_disk.forget_use(id);
    // A spare for a sandbox may have been started on it meanwhile.
    context.pool.discard_spares(|fork| fork.snapshot == *id).await;
}
