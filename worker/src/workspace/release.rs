//! Executes a workspace's [`Fate`], in two halves around the report of its step. Children and siblings start when
//! `finished` arrives. So the container is announced before, and they wait while it is cleaned afterwards (P11).

use std::sync::Arc;

use longshore_engine::clock::now_ms;
use longshore_engine::{Cleaned, ContainerName, Engine};
use longshore_protocol::SnapshotId;
use longshore_protocol::event::AttemptId;
use tokio::time::timeout;

use super::{Condition, Workspace, container, evict, retired};
use crate::disk::records::{AttemptKey, ParkedContainer};
use crate::policy::{Fate, SPARE_FOR};
use crate::state::context::Context;
use crate::state::parked::spare::SpareId;
use crate::state::parked::{ParkedLock, ParkedState};

/// A workspace whose step is being reported.
#[must_use = "others wait until it is completed"]
pub(crate) struct Release {
    claim: AttemptId,
    container: ContainerName,
    next: Next,
}

enum Next {
    Park { lock: ParkedLock, is_clean: bool },
    Reset(SpareId),
    Retire,
    Remove,
}

impl Workspace {
    /// Call before `finished` is reported. `committed` is the snapshot with its files.
    pub(crate) fn release<E: Engine>(
        self,
        context: &Context<E>,
        fate: Fate,
        claim: AttemptId,
        committed: Option<SnapshotId>,
    ) -> Release {
        let Self { container, made_with, chain, condition, baseline, .. } = self;
        let next = match fate {
            Fate::Park => {
                let (claim, container, since_ms) = (claim.clone(), container.clone(), now_ms());
                let parked =
                    ParkedContainer { claim, container, made_with, chain, committed, committing: false, since_ms };
                Next::Park { lock: context.parked.park(parked), is_clean: condition == Condition::Clean }
            }
            Fate::Reset => baseline
                .and_then(|spare| context.parked.spares.offer(spare, context.config.spares_max()))
                .map_or(Next::Remove, Next::Reset),
            Fate::Retire => Next::Retire,
            Fate::Remove => Next::Remove,
        };
        Release { claim, container, next }
    }
}

impl Release {
    /// For the record of the step's result, if the container is parked.
    pub(crate) fn parked(&self) -> Option<&ParkedContainer> {
        let Next::Park { lock, .. } = &self.next else { return None };
        let ParkedState::Parked(parked) = &**lock else { return None };
        Some(parked)
    }

    /// Starts the rest in the background. P16: call when the step's result is on disk, because the supervisor forgets it.
    /// If it was not `reported`, nobody will ask for the step's files.
    pub(crate) async fn complete<E: Engine>(self, context: &Arc<Context<E>>, reported: bool) {
        let (Self { claim, container, next }, shared) = (self, Arc::clone(context));
        match next {
            Next::Park { lock, is_clean } if reported => {
                let cleanup = async move {
                    if is_clean {
                        drop(lock);
                    } else {
                        evict::clean_or_evict(&shared, lock).await;
                    }
                    evict::evict_surplus(&shared).await;
                };
                context.cleanups.start(cleanup).await;
            }
            Next::Park { lock, .. } => {
                drop(lock);
                evict::discard_files(context, &claim).await;
            }
            // The table limits the number of these tasks.
            Next::Reset(id) => context.cleanups.start_now(async move { reset(&shared, id, &container).await }),
            Next::Retire if reported => retired::retire_later(context, AttemptKey::of(&claim), container).await,
            Next::Retire | Next::Remove if context.containers.has(&container) => {
                container::remove_later(context, container).await;
            }
            // It never existed, or was removed because something of the step might still have run.
            Next::Retire | Next::Remove => {}
        }
    }
}

/// Resets a spare container, and removes it unless a sibling takes it in time.
async fn reset<E: Engine>(context: &Context<E>, id: SpareId, container: &ContainerName) {
    let spares = &context.parked.spares;
    match context.engine.reset(container).await {
        Ok(Cleaned::Ready) => {
            let _ = context.shutdown.stopping.run_until_cancelled(timeout(SPARE_FOR, spares.keep_ready(id))).await;
        }
        Ok(Cleaned::Unfit { because }) => tracing::debug!(%container, because, "no sibling can use a container"),
        Err(error) => tracing::info!(%container, %error, "cannot reset a container"),
    }
    if spares.withdraw(id) {
        container::remove(context, container).await;
        spares.forget(id);
    }
}
