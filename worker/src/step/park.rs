//! Gives a parked container to a child, which continues in it without the start of a new one (P19).
//!
//! Whoever cleans, commits, takes or removes a parked container holds its lock. So a child cannot start during a clean
//! or a commit.

use longshore_engine::{Cleaned, Engine, EngineError, ErrorClass};
use longshore_protocol::SnapshotId;
use longshore_protocol::job::Job;

use super::evict::{commit_parked, evict, unpark};
use crate::disk::records::{AttemptKey, ParkedContainer};
use crate::keep::Cause;
use crate::metrics::COMMITS_AVOIDED;
use crate::state::context::Context;
use crate::state::handle::AttemptHandle;
use crate::state::parked::{ParkedLock, ParkedState};

/// What a child gets of its parent.
pub(super) enum Taken {
    /// The container. Its record is on disk.
    Container(Box<ParkedContainer>),
    /// The child cannot continue in the container, but this snapshot has the same files.
    Snapshot(SnapshotId),
    /// The parent has no parked container.
    Nothing {
        /// Why, if there is a reason for the child's log.
        because: Option<String>,
    },
}

impl Taken {
    fn without_container(evicted: Result<SnapshotId, Option<String>>) -> Self {
        match evicted {
            Ok(id) => Self::Snapshot(id),
            Err(because) => Self::Nothing { because },
        }
    }
}

/// Why a child gets nothing now, though another try may succeed.
#[derive(Debug, thiserror::Error)]
pub(super) enum TakeError {
    #[error("the worker's disk: {0}")]
    Disk(#[from] std::io::Error),
    #[error(transparent)]
    Engine(#[from] EngineError),
}

/// P19: gives a child its parent's parked container if the child can run in it, else the parent's files if possible.
/// Waits until nobody else works with the container.
pub(super) async fn take<E: Engine>(
    context: &Context<E>,
    child: &AttemptHandle,
    job: &Job,
    parent: AttemptKey,
) -> Result<Taken, TakeError> {
    let Some(row) = context.parked.get(parent) else { return Ok(Taken::Nothing { because: None }) };
    let mut state = row.lock().await;
    let parked = match &mut *state {
        ParkedState::Parked(parked) => parked,
        ParkedState::Gone { because } => return Ok(Taken::Nothing { because: because.clone() }),
    };
    if let Some(because) = misfit(context, job, parked).await? {
        return Ok(Taken::without_container(evict(context, &mut state, Cause::Unfit, Some(because)).await));
    }
    if parked.committed.is_none() && context.attempts.waiting_for(parent) > 1 {
        // The coordinator expected one child, but the worker has two, because it sent one of them again for example.
        // The second child needs a snapshot.
        if let Err(because) = commit_parked(context, parked, Cause::Shared).await {
            return Ok(Taken::without_container(evict(context, &mut state, Cause::Shared, Some(because)).await));
        }
    }
    let avoided_commit = parked.committed.is_none();
    let parked = parked.clone();
    // From here on the container no longer stands for the parent's files, even if the next step fails.
    *state = ParkedState::Gone { because: None };
    context.parked.forget(parent);
    if let Err(error) = context.attempts.take_container(&child.claim, &parked).await {
        // It belongs to nobody now but counts as in use, so the sweep would leave it.
        tracing::error!(container = %parked.container, %error, "removes a parked container: cannot record who takes it");
        unpark(context, &parked).await;
        return Err(error.into());
    }
    if avoided_commit {
        metrics::counter!(COMMITS_AVOIDED).increment(1);
    }
    Ok(Taken::Container(parked))
}

/// Why a step cannot run in a parked container. Changes the container's limits to those of the step.
async fn misfit<E: Engine>(
    context: &Context<E>,
    job: &Job,
    parked: &ParkedContainer,
) -> Result<Option<String>, TakeError> {
    if parked.tenant != job.tenant {
        return Ok(Some("it belongs to another tenant".to_owned()));
    }
    if parked.network != job.spec.network {
        return Ok(Some("it has another network".to_owned()));
    }
    if parked.shape != job.spec.extras.shape {
        return Ok(Some("it has other `caches`, `shm`, `tmpfs` or `ulimits`".to_owned()));
    }
    if !job.spec.extras.shares_containers() {
        return Ok(Some("it does not know the step's services".to_owned()));
    }
    if job.spec.extras.entrypoint {
        return Ok(Some("only an image or a snapshot says what the entrypoint is".to_owned()));
    }
    match context.retrying("fit", || context.engine.set_limits(&parked.container, &job.spec.resources)).await {
        Ok(()) => Ok(None),
        // The Engine failed, not the container, which stays parked for the next try.
        Err(error) if error.class() == ErrorClass::Retry => Err(error.into()),
        Err(error) => Ok(Some(error.to_string())),
    }
}

/// Cleans a parked container for its child. If no child can continue in it, it is committed and removed.
pub(crate) async fn make_ready<E: Engine>(context: &Context<E>, mut state: ParkedLock) {
    let ParkedState::Parked(parked) = &*state else { return };
    let because = match context.engine.clean(&parked.container).await {
        Ok(Cleaned::Ready) => return,
        Ok(Cleaned::Unfit { because }) => because,
        Err(error) => {
            context.note_engine_error(&error);
            error.to_string()
        }
    };
    tracing::info!(container = %parked.container, because, "no child can continue in a container");
    let _ = evict(context, &mut state, Cause::Unfit, Some(because)).await;
}
