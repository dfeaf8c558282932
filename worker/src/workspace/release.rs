//! Keeps or removes a step's container, as its [`Fate`] says. This happens in two parts. The container is added to the
//! pool before the step's result is reported, because child and sibling steps start as soon as the `finished` event
//! arrives. The container is cleaned after the report, while those steps wait (P11).

use std::sync::Arc;

use longshore_engine::clock::now_ms;
use longshore_engine::{ContainerName, Engine, Reset, SnapshotForm};
use longshore_protocol::Outcome;
use longshore_protocol::event::AttemptId;
use longshore_protocol::reuse::ContainerUse;

use super::{Workspace, commit, container, evict};
use crate::disk::records::{AttemptKey, ParkedContainer};
use crate::policy::{Cause, Fate, Kind};
use crate::state::attempts::Recorded;
use crate::state::context::Context;
use crate::state::pool::{Locked, Next, Waiting};

/// A workspace that is halfway through its release, while its step's result is being reported.
#[must_use = "others wait until it is completed"]
pub(crate) struct Release {
    claim: AttemptId,
    container: ContainerName,
    /// The container's locked entry in the pool. `None` means that the container will be removed.
    in_pool: Option<Locked>,
}

impl Workspace {
    /// Begins the release by adding the container to the pool, if `fate` keeps it. Call before `finished` is reported.
    pub(crate) fn release<E: Engine>(
        self,
        context: &Context<E>,
        fate: Fate,
        outcome: &Outcome,
        claim: AttemptId,
    ) -> Release {
        let Self { container, made_with, chain, form, mut next, .. } = self;
        let in_pool = match fate {
            Fate::Park => {
                let claim = claim.clone();
                let container = container.clone();
                let since_ms = now_ms();
                let parked = ParkedContainer {
                    claim,
                    container,
                    made_with,
                    chain,
                    committed: None,
                    committing: false,
                    may_exchange: form == SnapshotForm::Fastest,
                    since_ms,
                };
                Some(context.pool.add(Waiting::Parked(Box::new(parked))))
            }
            Fate::Reset => match next.take() {
                Some(Next::Reset(spare)) => Some(context.pool.add(Waiting::Spare(spare))),
                Some(Next::Lost(..)) | None => None,
            },
            Fate::Retire => Some(context.pool.add(Waiting::Retired(AttemptKey::of(&claim), container.clone()))),
            Fate::Remove => None,
        };
        let is_own_outcome = outcome.is_passed() || outcome.is_users_failure();
        let why = if is_own_outcome { ContainerUse::NoneWaiting } else { ContainerUse::Interrupted };
        context.pool.losses.extend(next.map(|next| next.lost(why)));
        Release { claim, container, in_pool }
    }
}

impl Release {
    /// Returns the container if it is kept for a child step, so that it can be recorded with the step's result.
    pub(crate) fn parked(&self) -> Option<&ParkedContainer> {
        let Waiting::Parked(parked) = &*self.in_pool.as_ref()?.container else { return None };
        Some(parked)
    }

    /// Starts the rest of the release in the background. P16: call only after the step's result is on disk, because
    /// cleaning makes the supervisor discard the result. If the result was not `reported`, nobody will ask for the
    /// step's files.
    pub(crate) async fn complete<E: Engine>(self, context: &Arc<Context<E>>, reported: Option<Recorded>) {
        let Self { claim, container, in_pool } = self;
        let shared = Arc::clone(context);
        let Some(locked) = in_pool else {
            // Remove the container only if it is still marked as in use. A container that is not in use either never
            // existed, or was already removed because the step's processes might still have been running.
            if context.containers.has(&container) {
                container::remove_later(context, container).await;
            }
            return;
        };
        match locked.row.kind() {
            Kind::Parked if reported.is_none() => {
                drop(locked);
                evict::discard_files(context, &claim).await;
            }
            // Without the result on disk, a restarted worker would make the step's snapshot again, from another step's files.
            Kind::Retired | Kind::Spare if reported != Some(Recorded::OnDisk) => {
                context.cleanups.start(async move { evict::remove(&shared, locked).await }).await;
            }
            kind => {
                let cleanup = async move {
                    make_ready(&shared, locked).await;
                    evict::evict_surplus(&shared, kind).await;
                };
                match kind {
                    // Start at once, because a sibling is waiting for the container. The pool limits the number of
                    // these tasks.
                    Kind::Spare | Kind::Unused => context.cleanups.start_now(cleanup),
                    Kind::Parked | Kind::Retired => context.cleanups.start(cleanup).await,
                }
            }
        }
    }
}

/// Prepares a container for its next user by cleaning, resetting or stopping it. If that fails, the container is
/// removed from the pool.
pub(super) async fn make_ready<E: Engine>(context: &Context<E>, mut locked: Locked) {
    match &*locked.container {
        Waiting::Parked(parked) => {
            if let Err(because) = commit::clean(context, &parked.container).await {
                let _ = evict::evict_parked(context, &mut locked, Cause::Unfit, Some(because)).await;
            }
            return;
        }
        Waiting::Spare(spare) => match context.engine.reset(&spare.container).await {
            Ok(Reset::Ready) => return,
            Ok(Reset::Unfit { why, because }) => {
                tracing::debug!(container = %spare.container, because, "no sibling can use a container");
                context.pool.losses.add(spare.fork.clone(), why);
            }
            Err(error) => {
                tracing::info!(container = %spare.container, %error, "cannot reset a container");
                context.pool.losses.add(spare.fork.clone(), ContainerUse::ResetFailed);
            }
        },
        Waiting::Retired(_, container) => match context.engine.retire(container).await {
            Ok(()) => return,
            Err(error) => tracing::warn!(%container, %error, "cannot retire the container of a failed step"),
        },
        Waiting::Gone { .. } => return,
    }
    evict::remove(context, locked).await;
}
