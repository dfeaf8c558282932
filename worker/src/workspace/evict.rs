//! Removes parked containers that cannot stay. Their number and their time are limited. A container is committed first,
//! under the name that its children look for.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use longshore_engine::Engine;
use longshore_protocol::SnapshotId;
use longshore_protocol::event::AttemptId;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::{commit, container};
use crate::disk::records::{AttemptKey, Entry, ParkedContainer};
use crate::policy::Cause;
use crate::state::context::Context;
use crate::state::parked::{ParkedLock, ParkedState};

/// Commits a container if necessary, and removes it. Returns the snapshot with its files, or why there is none.
pub(super) async fn evict<E: Engine>(
    context: &Context<E>,
    state: &mut ParkedState,
    cause: Cause,
    because: Option<String>,
) -> Result<SnapshotId, Option<String>> {
    let gone = ParkedState::Gone { because: because.clone() };
    let ParkedState::Parked(mut parked) = std::mem::replace(state, gone) else { return Err(because) };
    let committed = commit_parked(context, &mut parked, cause).await;
    unpark(context, &parked).await;
    match (parked.committed, committed) {
        (Some(id), _) => Ok(id),
        (None, Err(why)) => {
            let because = match because {
                Some(because) if because != why => format!("{because}; {why}"),
                _ => why,
            };
            *state = ParkedState::Gone { because: Some(because.clone()) };
            Err(Some(because))
        }
        (None, Ok(())) => Err(because),
    }
}

/// Commits a parked container under the name that its children look for, unless it is committed already. The error says
/// why no child may continue in it: a commit may still be running.
pub(super) async fn commit_parked<E: Engine>(
    context: &Context<E>,
    parked: &mut ParkedContainer,
    cause: Cause,
) -> Result<(), String> {
    if parked.committed.is_some() {
        return Ok(());
    }
    let claim = || parked.claim.clone();
    let id = SnapshotId::ephemeral(&context.fence(&parked.claim));
    if let Err(error) = context.parked.begin_commit(claim()).await {
        tracing::error!(%error, "cannot record the commit of a parked container, which is not committed");
        return Ok(());
    }
    match commit::commit(context, &parked.container, &id, cause).await {
        Ok(committed) => {
            if !committed.in_doubt {
                context.parked.append(Entry::Committed { claim: claim(), snapshot: id.clone() }).await;
            }
            parked.chain.record_commit(committed.bytes, committed.took);
            parked.committed = Some(id);
            if committed.in_doubt { Err("a commit of it may still be running".to_owned()) } else { Ok(()) }
        }
        Err(error) => {
            // Its children report the files as lost, and the parent is rebuilt (P20).
            tracing::warn!(container = %parked.container, %error, "cannot commit a parked container");
            Err(error.to_string())
        }
    }
}

/// Removes a parked container. The record goes first: a half-removed container must not be adopted.
pub(super) async fn unpark<E: Engine>(context: &Context<E>, parked: &ParkedContainer) {
    context.parked.append(Entry::Unparked { claim: parked.claim.clone() }).await;
    context.parked.forget(AttemptKey::of(&parked.claim));
    container::remove(context, &parked.container).await;
}

/// Cleans a parked container for its child. If no child can continue in it, it is committed and removed.
pub(super) async fn clean_or_evict<E: Engine>(context: &Context<E>, mut state: ParkedLock) {
    let ParkedState::Parked(parked) = &*state else { return };
    let Err(because) = commit::clean(context, &parked.container).await else { return };
    let _ = evict(context, &mut state, Cause::Unfit, Some(because)).await;
}

/// P19: an earlier incarnation began a commit of the container, which may still be running. So it is committed again
/// and no child may continue in it.
pub(super) async fn evict_in_doubt<E: Engine>(context: &Context<E>, mut state: ParkedLock) {
    let because = "a commit of it was running when the worker was restarted".to_owned();
    let _ = evict(context, &mut state, Cause::Evicted, Some(because)).await;
}

/// Evicts the oldest containers until there are no more than may be parked.
pub(crate) async fn evict_surplus<E: Engine>(context: &Context<E>) {
    while let Some(row) = context.parked.choose_surplus(context.config.parked_max()) {
        let _ = evict(context, &mut *row.lock().await, Cause::Evicted, None).await;
    }
}

/// Evicts containers that have been parked for too long, until the worker stops.
pub(crate) async fn evict_expired<E: Engine>(context: Arc<Context<E>>) {
    let parked_for = context.config.parked_for;
    loop {
        // Registered first, so that a container that is parked during an eviction is noticed.
        let changed = context.parked.changed();
        while let Some(row) = context.parked.choose_expired(parked_for) {
            let _ = evict(&context, &mut *row.lock().await, Cause::Evicted, None).await;
        }
        let next_expires = async {
            match context.parked.oldest_since() {
                Some(since) => sleep_until(since + parked_for).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = context.shutdown.stopping.cancelled() => return,
            () = changed => {}
            () = next_expires => {}
        }
    }
}

/// The worker stops: removes all parked containers. As long as there is `time` it commits them, those with the most
/// work first. Lost files are rebuilt from their lineage (P20).
pub(crate) async fn evict_all<E: Engine>(context: &Context<E>, time: Duration) {
    let deadline = Instant::now() + time;
    let mut states = Vec::new();
    for row in context.parked.all() {
        states.push(row.lock().await);
    }
    let work = |state: &ParkedLock| match &**state {
        ParkedState::Parked(parked) => parked.chain.ran_ms,
        ParkedState::Gone { .. } => 0,
    };
    states.sort_by_key(|state| Reverse(work(state)));
    let evictions = states.into_iter().map(|mut state| async move {
        let gone = ParkedState::Gone { because: None };
        let ParkedState::Parked(mut parked) = std::mem::replace(&mut *state, gone) else { return };
        if !time.is_zero() {
            let committing = commit_parked(context, &mut parked, Cause::Leaving);
            if timeout_at(deadline, committing).await.is_err() {
                tracing::info!(container = %parked.container, "a parked container is not committed: no time left");
            }
        }
        unpark(context, &parked).await;
    });
    futures_util::future::join_all(evictions).await;
}

/// Nobody needs an attempt's files any more: removes its parked and spare containers, and its own snapshot.
pub(crate) async fn discard_files<E: Engine>(context: &Context<E>, claim: &AttemptId) {
    if let Some(row) = context.parked.get(AttemptKey::of(claim)) {
        let mut state = row.lock().await;
        if let ParkedState::Parked(parked) = std::mem::replace(&mut *state, ParkedState::Gone { because: None }) {
            unpark(context, &parked).await;
        }
    }
    context.parked.spares.discard(|fork| fork.parent == AttemptKey::of(claim)).await;
    let own = SnapshotId::ephemeral(&context.fence(claim));
    if context.snapshots.has(&own) {
        commit::remove_snapshot(context, &own).await;
    }
}
