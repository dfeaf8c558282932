//! Exclusive steps (P18, `docs/internals/decisions/exclusive.md`): when one may start, how its lease is extended, and
//! how the worker makes sure that it has ended.

use std::time::Duration;

use longshore_engine::BootTime;
use longshore_engine::{CommandLease, ContainerName, Engine, ExecMode};
use longshore_protocol::job::Job;
use longshore_protocol::lease::{GRACE_MAX, LEASE_MIN};
use longshore_protocol::outcome::InfraCause;
use longshore_protocol::process::watch;
use longshore_protocol::{InfraStage, Outcome};

use super::task::{End, Task};
use crate::state::context::Context;
use crate::state::lease::Lease;
use crate::workspace::container;

/// Refuses an exclusive step if there is no supervisor to stop it in time.
pub(super) async fn check_supported<E: Engine>(context: &Context<E>, job: &Job) -> Result<(), End> {
    if !job.spec.exclusive {
        return Ok(());
    }
    let refused = |reason: String| Err(End::infra(InfraStage::Prepare, reason));
    let lease = context.config.lease;
    if lease < LEASE_MIN {
        let lease = lease.as_secs();
        let min = LEASE_MIN.as_secs();
        return refused(format!(
            "an exclusive step needs a lease of at least {min} s, and this fleet's is {lease} s: start its \
             coordinators and workers with `--lease {min}` or more"
        ));
    }
    match context.engine.exec_mode().await {
        Ok(ExecMode::Supervised) => Ok(()),
        Ok(ExecMode::Direct { because }) => refused(format!(
            "an exclusive step needs the supervisor, which ends it in time, and worker {} cannot use it: {because}. \
             Run `longshore doctor` on its host for details, or give the step a `pool` of workers that can use it",
            context.id
        )),
        Err(error) => {
            context.note_engine_error(&error);
            refused(error.to_string())
        }
    }
}

/// Waits for the coordinator's `go`, its permission to start an exclusive command, and returns the command's lease.
/// Returns `None` at once if the step is not exclusive.
///
/// Preparing a step may take longer than one lease period. So a `go` that arrived in time stays valid as long as the
/// coordinator keeps answering the worker's heartbeats, as the lease of a running command does.
pub(super) async fn wait_for_go<E: Engine>(context: &Context<E>, task: &mut Task) -> Result<Option<CommandLease>, End> {
    if !task.job.spec.exclusive {
        return Ok(None);
    }
    let length = context.config.lease;
    let mut stop = task.attempt.stop.clone();
    let mut leases = task.attempt.lease.subscribe();
    loop {
        let lease = *leases.borrow_and_update();
        if let Some(dead_by) = lease.may_start(BootTime::now(), length) {
            let grace = Duration::from_millis(task.job.spec.grace_ms).min(GRACE_MAX);
            return Ok(Some(CommandLease { dead_by, grace }));
        }
        let void_at = lease.go_void_at(length);
        if void_at.is_some_and(|void_at| void_at <= BootTime::now()) {
            task.note("the step was not started: the coordinator's permission to start did not come in time").await;
            return Err(End::infra(InfraStage::Claim, InfraCause::GoVoid));
        }
        let void = async {
            match void_at {
                Some(void_at) => tokio::time::sleep(void_at.away()).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            reason = stop.requested() => return Err(End::stopped(reason, InfraStage::Exec)),
            // Waiting cannot fail, because the attempt's handle holds the channel's sender.
            _ = leases.changed() => {}
            () = void => {}
        }
    }
}

/// Postpones the deadline at which the supervisor kills an exclusive command, each time that the coordinator answers a
/// heartbeat. Never returns.
pub(super) async fn extend_lease<E: Engine>(
    context: &Context<E>,
    container: &ContainerName,
    mut leases: watch::Receiver<Lease>,
) {
    let mut sent = None;
    loop {
        let dead_by = leases.borrow_and_update().dead_by(context.config.lease);
        if let Some(dead_by) = dead_by.filter(|_| dead_by > sent) {
            // A failure is only logged. The next answered heartbeat extends the timer, unless the timer has expired by
            // then.
            if let Err(error) = context.engine.extend(container, dead_by).await {
                tracing::warn!(%container, %error, "cannot extend the lease of an exclusive step");
            }
            sent = Some(dead_by);
        }
        if leases.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

/// The outcome of a command that was stopped because its lease was about to expire. Its exit status is ignored, because
/// the command might have caught TERM and exited normally.
pub(super) fn out_of_lease() -> Outcome {
    let reason = "the coordinator did not answer, so the step was stopped before its worker's lease could expire";
    Outcome::infra(InfraStage::Lease, reason)
}

/// Removes a container in which an attempt might still be running. The end of an exclusive attempt is reported only
/// after all its processes have ended (P11). So if the removal fails, this waits for one lease period, within which the
/// supervisor's timer ends the command.
pub(super) async fn remove<E: Engine>(context: &Context<E>, job: &Job, container: &ContainerName) {
    let removed = container::remove(context, container).await;
    if !removed && job.spec.exclusive {
        let lease = context.config.lease;
        tracing::warn!(%container, seconds = lease.as_secs(), "waiting for an exclusive step's lease to expire");
        tokio::time::sleep(lease).await;
    }
}
