//! P10: after a restart, takes over the attempts and containers of the worker's previous process
//! (`docs/internals/decisions/adoption.md`).
//!
//! Every unfinished attempt and every parked container is looked up on the Engine before `hello` lists them.

use std::sync::Arc;

use futures_util::future::join_all;
use longshore_engine::{Adopted, ContainerName, Engine, EngineError};
use longshore_protocol::Fence;
use longshore_protocol::event::{Event, Finished, Phase};
use longshore_protocol::outcome::InfraCause;
use longshore_protocol::output::Offsets;
use longshore_protocol::process::blocking;
use tokio::time::Instant;

use crate::disk::records::{AttemptKey, Records, Unfinished};
use crate::disk::spool::{self, Position};
use crate::metrics::{ADOPTED, SPOOL_BYTES};
use crate::output::sender;
use crate::state::context::Context;
use crate::state::handle::{AttemptHandle, SpoolProgress};
use crate::state::stop::StopReason;
use crate::step::run;
use crate::step::task::{Found, FoundState};
use crate::workspace::adopt::adopt_parked;
use crate::workspace::{Workspace, container};

/// The attempts that were taken over from the worker's previous process. They are registered, but have not been resumed
/// yet.
pub(super) struct AdoptedAttempts {
    finished: Vec<(Finished, AttemptHandle)>,
    unfinished: Vec<(Unfinished, AttemptHandle, Found)>,
}

/// Takes over all attempts of the worker's previous process, and the containers that it kept for child steps.
pub(super) async fn adopt<E: Engine>(context: &Arc<Context<E>>, records: &Records) -> AdoptedAttempts {
    let mut finished = Vec::new();
    for result in records.finished() {
        let (end, progress) = recover_spool(context, AttemptKey::of(&result.claim)).await;
        if result.result.output != end.offsets {
            tracing::warn!(found = ?end, expected = ?result.result.output, "a spool file is missing some output");
        }
        finished.push((result.clone(), context.attempts.adopt_finished(result, progress)));
    }
    let disk = Arc::clone(&context.disk);
    let has_rebooted = blocking(move || disk.has_host_rebooted()).await;
    let parked = records.parked().map(|parked| adopt_parked(context, parked, has_rebooted));
    let unfinished = records.unfinished().map(|attempt| adopt_attempt(context, attempt, has_rebooted));
    let (_, unfinished) = tokio::join!(join_all(parked), join_all(unfinished));
    let disk = Arc::clone(&context.disk);
    if let Err(error) = blocking(move || disk.note_boot()).await {
        tracing::warn!(%error, "cannot store the id of the host's boot");
    }
    AdoptedAttempts { finished, unfinished }
}

/// Resumes the attempts that were taken over after a restart. Call after the worker's `hello` event is queued.
pub(super) async fn resume<E: Engine>(context: &Arc<Context<E>>, adopted: AdoptedAttempts) {
    for (finished, attempt) in adopted.finished {
        // Report the result again, with an event number from this worker process.
        drop(context.reporter.send(Event::Finished(finished)).await);
        context.sender_tasks.spawn(sender::run(Arc::clone(context), attempt));
    }
    for (record, attempt, found) in adopted.unfinished {
        // If the worker was restarted with fewer slots and none is free, the attempt continues without a slot.
        let slot = Arc::clone(&context.slots).try_acquire_owned().ok();
        if let Some(by) = record.cancelled {
            let _ = context.attempts.stop(attempt.key, StopReason::Cancelled(by));
        }
        context.sender_tasks.spawn(sender::run(Arc::clone(context), attempt.clone()));
        run::spawn(context, record.job, attempt, found, Instant::now(), slot, ());
    }
}

async fn adopt_attempt<E: Engine>(
    context: &Context<E>,
    record: &Unfinished,
    has_rebooted: bool,
) -> (Unfinished, AttemptHandle, Found) {
    let claim = record.record().claim;
    let key = AttemptKey::of(&claim);
    let (spool, progress) = recover_spool(context, key).await;
    let fence = context.fence(&claim);
    let end_unknown = has_rebooted || record.host_restarted;
    let (what, state) = if end_unknown {
        context.attempts.host_restarted(&claim).await;
        state_after_reboot(context, record, &fence).await
    } else {
        find_state(context, record, &fence, spool.command_output()).await
    };
    metrics::counter!(ADOPTED, "what" => what).increment(1);
    tracing::info!(attempt = %fence, what, "adopted an attempt");
    let attempt = context.attempts.adopt(record, progress);
    if matches!(state, FoundState::Command { .. }) {
        // Mark the attempt as running. The record may not say that the command is running, if the crash came before
        // that entry was written.
        context.attempts.set_phase(key, Phase::Running);
    }
    let taken = record.taken.clone().map(Box::new);
    let room = (!matches!(state, FoundState::Nothing))
        .then(|| context.admission.adopt(&claim, crate::limits::size_of(&record.job.spec), record.devices.clone()));
    let inherited_reports = record.reports.clone().unwrap_or_default();
    let found = Found { spool: Some(spool), end_unknown, taken, image: record.image, room, inherited_reports, state };
    (record.clone(), attempt, found)
}

/// Removes an attempt's container after a reboot of the host, and decides the attempt's state. The container must not
/// be committed, because a power cut can leave empty files. The attempt must not begin again either: its command might
/// have started without a record, and its log would then mix two executions.
async fn state_after_reboot<E: Engine>(
    context: &Context<E>,
    record: &Unfinished,
    fence: &Fence,
) -> (&'static str, FoundState) {
    let container = Workspace::container_of(fence, record.taken.as_ref());
    let is_removed = container::remove(context, &container).await;
    match record.ended.clone() {
        // The recorded result still counts. If a later step needs the files, the commit fails because the container is
        // gone.
        Some(result) if is_removed => ("ended", FoundState::Result(result)),
        _ if record.handed_back => ("handed_back", FoundState::Lost(InfraCause::HandedBack.into())),
        _ => ("lost", FoundState::Lost("its host was restarted".into())),
    }
}

/// Works out how far an attempt got before the restart, from its record and its container. Also returns the label for
/// the metric that counts adopted attempts.
async fn find_state<E: Engine>(
    context: &Context<E>,
    record: &Unfinished,
    fence: &Fence,
    have: Offsets,
) -> (&'static str, FoundState) {
    let own = ContainerName::of(fence);
    let container = record.taken.as_ref().map_or(&own, |taken| &taken.container);
    context.containers.add(container);
    let answer = context.retrying("adopt", || context.engine.adopt(container, have)).await;
    if let Some(result) = record.ended.clone() {
        // Use the recorded result, whatever has happened to the container since. Any problem with the container will
        // show when it is committed.
        return ("ended", FoundState::Result(result));
    }
    if record.handed_back {
        // P11: remove the container before reporting the attempt's end.
        container::remove(context, container).await;
        return ("handed_back", FoundState::Lost(InfraCause::HandedBack.into()));
    }
    match answer {
        Ok(Adopted::Command { attempt, ran, running }) if attempt == fence.to_string() => {
            ("followed", FoundState::Command { ran, running })
        }
        Ok(Adopted::Idle) if record.taken.is_some() && !record.running => ("taken", FoundState::TakenContainer),
        // The container was created for this attempt, and no command was started in it. Remove it, so that the attempt
        // starts over in a new container.
        Ok(Adopted::Idle) | Err(_) if record.taken.is_none() && !record.running => {
            if container::remove(context, container).await || !record.job.spec.exclusive {
                ("prepared_again", FoundState::Nothing)
            } else {
                // P18: do not start an exclusive step again. Its command might have started just before the crash,
                // without a record.
                let reason = "its container from before the worker's restart could not be removed";
                ("lost", FoundState::Lost(reason.into()))
            }
        }
        answer => {
            let reason = match answer {
                Err(EngineError::Gone { .. }) => "its container did not survive the worker's restart".to_owned(),
                Err(error) => format!("its container could not be adopted after the worker's restart: {error}"),
                Ok(found) => format!("its container runs something else: {found:?}"),
            };
            tracing::warn!(attempt = %fence, reason, "lost an attempt in the restart");
            // P11: remove the container before reporting the attempt's end.
            container::remove(context, container).await;
            ("lost", FoundState::Lost(reason.into()))
        }
    }
}

/// Recovers an attempt's output file after a restart. Returns the file's end position, and how much output has been
/// written, stored and freed.
async fn recover_spool<E: Engine>(context: &Context<E>, key: AttemptKey) -> (Position, SpoolProgress) {
    let path = context.disk.spool_path(key);
    let recovered = blocking(move || spool::recover(&path)).await;
    let [start, end] = recovered.unwrap_or_else(|error| {
        tracing::error!(%error, "cannot read a spool, whose output is lost");
        [Position::default(); 2]
    });
    // Output is freed only after the coordinator has stored it (P15), so everything before `start` counts as stored.
    let progress =
        SpoolProgress { written: end.byte, freed: start.byte, stored: start.offsets, ..SpoolProgress::default() };
    metrics::gauge!(SPOOL_BYTES).increment(progress.held() as f64);
    (end, progress)
}
