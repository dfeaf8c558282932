//! Runs the command: starts it, writes its output to the spool, and ends it in time.

use std::sync::Arc;
use std::time::Duration;

use longshore_engine::clock::{now_ms, since_ms};
use longshore_engine::{CommandSpec, ContainerName, Engine, EngineError, Exit, ExitStatus, Hit, Running};
use longshore_protocol::backoff::Backoff;
use longshore_protocol::event::{Event, Started};
use longshore_protocol::features::Features;
use longshore_protocol::process::watch;
use longshore_protocol::{InfraStage, Outcome};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::features::sandboxes::{self, OpenSandbox};
use super::features::{limits, network};
use super::task::{End, Task, unless_stopped};
use super::{exclusive, features};
use crate::egress::Server;
use crate::metrics::{PHASE_SECONDS, QUEUE_TO_START_SECONDS};
use crate::state::context::Context;
use crate::state::handle::{AttemptHandle, SpoolProgress};
use crate::state::stop::StopReason;

/// How long to wait for a stopped command's exit status while its output makes no progress. The status normally arrives
/// right after the last output, so this timeout only guards against a dead connection.
const AFTER_STOP_MAX: Duration = Duration::from_secs(10);

/// How much time a stopping worker gives a step between TERM and KILL. Service managers kill the worker itself after 90
/// s, orchestrators after 30.
const SHUTDOWN_GRACE_MAX: Duration = Duration::from_secs(10);

/// How long a step waits before it asks for a locked cache again. The wait doubles up to the maximum. Polling is needed
/// because this is a kernel lock, which another worker's step may hold, and its release sends no notification.
const BUSY_WAIT_FIRST: Duration = Duration::from_millis(20);
const BUSY_WAIT_MAX: Duration = Duration::from_millis(500);

/// How long a `started` event is held back, so that it can be sent with the next event. A short command has ended by
/// then, and both events take one publish, one confirm and one transaction. If `started` were sent at once, `finished`
/// and the next step would have to wait for its confirmation. For data set rows, throughput matters more than an exact
/// start time, so their delay is long enough for a Python test to finish.
const LINGER: Duration = Duration::from_millis(10);
const LINGER_OF_ROW: Duration = Duration::from_millis(50);

type ExitReceiver = oneshot::Receiver<Result<Exit, EngineError>>;

/// How a command ended.
enum Ended {
    /// The command ended by itself.
    Exited(Result<Exit, EngineError>),
    /// The worker stopped the command after its timeout. If the command had ended just before, this holds its exit
    /// status.
    TimedOut(Option<Exit>),
    /// The worker stopped the command for another reason. This holds the exit status, if one arrived.
    Stopped(StopReason, Option<Exit>),
}

/// Starts the command in its container and follows it to its end. `Passed` means that exit status 0 was reported.
pub(super) async fn exec<E: Engine>(context: &Context<E>, task: &mut Task) -> End {
    if let Some(reason) = task.attempt.stop.reason() {
        return End::stopped(reason, InfraStage::Exec);
    }
    let listeners = match listen(context, task).await {
        Ok(listeners) => listeners,
        Err(end) => return end,
    };
    let started = match start_when_free(context, task).await {
        Ok(started) => started,
        Err(end) => return noted(task, end).await,
    };
    match started {
        Ok(running) => follow(context, task, running, Duration::ZERO, listeners).await,
        Err(EngineError::CannotStart { reason, exit: Some(exit) }) => {
            // Count a command that cannot start as the user's failure, with the exit status that a shell would give.
            // Write the reason to the step's log.
            let reason = task.mask_text(&format!("the command cannot be started: {reason}"));
            task.note(&reason).await;
            // For a data set row, report an error instead of a failure. A failure would be scored as a wrong answer,
            // although the pipeline may be at fault (P37).
            if task.job.spec.features.row.is_some() { End::error(reason) } else { End::of(Outcome::Failed { exit }) }
        }
        Err(EngineError::CannotStart { reason, exit: None }) if !task.job.spec.features.shape.is_empty() => {
            let end = End::wrong_shape(&task.mask_text(&reason));
            noted(task, end).await
        }
        Err(error) => {
            context.note_engine_error(&error);
            task.note(&error.to_string()).await;
            End { may_still_run: true, ..End::of_engine(InfraStage::Exec, &error) }
        }
    }
}

/// If the outcome is an error in the step itself, writes the reason to the step's log.
async fn noted(task: &mut Task, end: End) -> End {
    if let Outcome::Error { reason } = &end.outcome {
        task.note(reason).await;
    }
    end
}

/// Starts the command once it has the locks on its caches and, if it is exclusive, the coordinator's permission (P18).
/// The step may wait for these for as long as its timeout, and then still has the whole timeout to run.
async fn start_when_free<E: Engine>(
    context: &Context<E>,
    task: &mut Task,
) -> Result<Result<Running, EngineError>, End> {
    let limit = Duration::from_millis(task.job.spec.timeout_ms);
    let mut backoff = Backoff::new(BUSY_WAIT_FIRST, BUSY_WAIT_MAX);
    let mut busy_since = None;
    loop {
        let lease = exclusive::wait_for_go(context, task).await?;
        let path = match start(context, task, &CommandSpec { lease, ..features::command_of(context, task) }).await {
            Err(EngineError::Busy { path }) => path,
            started => return Ok(started),
        };
        if busy_since.is_none() {
            task.note(&format!("waiting for the cache {path}, which another step is using")).await;
        }
        if busy_since.get_or_insert_with(Instant::now).elapsed() >= limit {
            let reason = format!("the cache {path} was still in use after {limit:?}, the step's `timeout`");
            return Err(End::error(reason).outside());
        }
        unless_stopped(&mut task.attempt.stop.clone(), InfraStage::Exec, backoff.wait()).await?;
    }
}

/// Starts the command. This call is not retried, because the command may have started even though no response arrived.
async fn start<E: Engine>(context: &Context<E>, task: &Task, command: &CommandSpec) -> Result<Running, EngineError> {
    if task.workspace.is_supervised() {
        // Skip the limit on concurrent starts. Starting a command through a supervisor takes under 1 ms, and does not
        // involve the Engine.
        return context.engine.start(task.workspace.container(), command).await;
    }
    let _permit = context.call_limits.start.acquire().await;
    context.engine.start(task.workspace.container(), command).await
}

/// P10: resumes watching a command that was started before the worker's restart. `ran` is the time since the command
/// started.
pub(super) async fn resume<E: Engine>(context: &Context<E>, task: &mut Task, running: Running, ran: Duration) -> End {
    task.started = true;
    match listen(context, task).await {
        Ok(listeners) => follow(context, task, running, ran, listeners).await,
        Err(end) => end,
    }
}

/// The listeners for the supervisor's additional connections: one for the command's network, and one for calls to a
/// sandbox.
struct Listeners {
    server: Option<Box<Server>>,
    sandbox: Option<OpenSandbox>,
}

async fn listen<E: Engine>(context: &Context<E>, task: &mut Task) -> Result<Listeners, End> {
    Ok(Listeners { server: network::open(context, task).await?, sandbox: sandboxes::open(context, task).await? })
}

async fn follow<E: Engine>(
    context: &Context<E>,
    task: &mut Task,
    running: Running,
    ran: Duration,
    Listeners { mut server, mut sandbox }: Listeners,
) -> End {
    task.started = true;
    let now = Instant::now();
    let began = now.checked_sub(ran).unwrap_or(now);
    let timeout = Duration::from_millis(task.job.spec.timeout_ms);
    let started = started(task, ran);
    if let Some(sandbox) = &sandbox {
        context.sandboxes.serve(task.attempt.key, Arc::clone(&sandbox.served));
        task.slot_to_start = None;
    }
    let stop = task.attempt.stop.clone();
    let attended = async {
        match &mut sandbox {
            Some(sandbox) => Box::pin(sandbox.attend(context, &mut server, stop)).await,
            None => network::serve(server.as_deref_mut()).await,
        }
    };
    let followed = tokio::select! {
        biased;
        // This branch has priority, so that a shutdown does not stop a sandbox that should keep running across the
        // worker's restart.
        end = attended => Err(end),
        followed = write_output_until_end(context, task, running, started, began + timeout) => Ok(followed),
    };
    if sandbox.is_some() {
        context.sandboxes.remove(task.attempt.key);
    }
    let followed = match followed {
        Ok(followed) => followed,
        Err(end) => {
            task.is_left = end.is_none();
            return end.unwrap_or_else(|| End::stopped(StopReason::Shutdown, InfraStage::Exec));
        }
    };
    let took = began.elapsed();
    let (ended, may_still_run) = match followed {
        Ok(followed) => followed,
        Err(error) => {
            tracing::error!(%error, "cannot write a step's output to its spool");
            let end = End::infra(InfraStage::Exec, format!("the worker's disk: {error}")).outside();
            return End { may_still_run: true, ..end };
        }
    };
    let exit = match &ended {
        Ended::Exited(Ok(exit)) | Ended::TimedOut(Some(exit)) | Ended::Stopped(_, Some(exit)) => Some(*exit),
        _ => None,
    };
    let ran = exit.and_then(|exit| exit.ran).unwrap_or(took);
    task.set_run_time(ran);
    task.wrote_summary = exit.is_some_and(|exit| exit.wrote_summary);
    metrics::histogram!(PHASE_SECONDS, "phase" => "exec").record(ran);
    let is_killed_whole = matches!(ended, Ended::Exited(Err(EngineError::OutOfMemory { .. })));
    let hit = exit.map_or(Hit { memory: is_killed_whole, ..Hit::default() }, |exit| exit.hit);
    if let Some(server) = server {
        let has_ended_by_itself = matches!(ended, Ended::Exited(Ok(exit)) if !exit.out_of_lease);
        Box::pin(network::close(server, task, has_ended_by_itself)).await;
    }
    if let Some(sandbox) = sandbox {
        Box::pin(sandbox.close(task)).await;
    }
    limits::report_output(task).await;
    let end = limits::report(task, hit, end_of(context, ended, timeout)).await;
    let peak_bytes = exit.and_then(|exit| exit.usage?.peak_memory_bytes);
    let end = limits::unless_host_lacked_memory(context, task, hit, peak_bytes, end);
    let end = Box::pin(limits::unless_disk_was_full(context, task, hit, end)).await;
    if let Outcome::Infra { reason, .. } = &end.outcome {
        task.note(reason).await;
    }
    End { may_still_run, usage: exit.and_then(|exit| exit.usage).map(Box::new), ..end }
}

/// Writes the command's output to the spool while the command is running or being stopped. Returns how the command
/// ended, and whether any of its processes might still be running. A spool error ends this function at once, because
/// further output would be lost.
async fn write_output_until_end<E: Engine>(
    context: &Context<E>,
    task: &mut Task,
    running: Running,
    started: Started,
    deadline: Instant,
) -> std::io::Result<(Ended, bool)> {
    let Running { exit, output, spooled: acked } = running;
    let stop_reading = CancellationToken::new();
    // P15: once all of the command's processes have ended, its last output is written even if there is no space.
    let over = stop_reading.child_token();
    let claim = task.attempt.claim.clone();
    let image = task.image;
    let linger = match &task.job.spec.features {
        // A client is waiting for the sandbox's `started` event, so send it without delay.
        Features { sandbox: Some(_), .. } => Duration::ZERO,
        Features { row: Some(_), .. } => LINGER_OF_ROW,
        _ => LINGER,
    };
    let report_start = async {
        context.reporter.send_within(Event::Started(started), linger).await;
        context.attempts.running(&claim, image).await;
    };
    // The watcher owns copies of what it needs from `task`, because `write_all` borrows `task.spool` meanwhile.
    let watcher = Watcher {
        container: task.workspace.container().clone(),
        attempt: task.attempt.clone(),
        grace: Duration::from_millis(task.job.spec.grace_ms),
        deadline,
        stop_reading: stop_reading.clone(),
        over: over.clone(),
    };
    let watched = async {
        let ((), ended) = tokio::join!(report_start, watcher.watch(context, exit));
        Ok(ended)
    };
    let container = task.workspace.container().clone();
    let leases = task.attempt.lease.subscribe();
    let exclusive = task.job.spec.exclusive;
    let extend_lease = async {
        if exclusive {
            exclusive::extend_lease(context, &container, leases).await;
        }
        std::future::pending().await
    };
    let command_over = task.workspace.is_supervised().then_some(&over);
    let written = task.spool.write_all(output, &acked, command_over, stop_reading.clone());
    tokio::select! {
        biased;
        // `watched` holds the receiver of the exit status, which must be dropped before the receiver of the output (see
        // `Running`).
        both = async { tokio::try_join!(watched, written) } => both.map(|(ended, ())| ended),
        never = extend_lease => never,
    }
}

/// Waits for a command to end, and stops it on a timeout or on request.
struct Watcher {
    container: ContainerName,
    attempt: AttemptHandle,
    grace: Duration,
    deadline: Instant,
    /// Cancelled when no more output will come, though its channel may stay open.
    stop_reading: CancellationToken,
    /// Cancelled when all of the command's processes have ended.
    over: CancellationToken,
}

impl Watcher {
    /// Waits for the command to end. Returns how it ended, and whether any of its processes might still be running.
    async fn watch<E: Engine>(self, context: &Context<E>, mut exit: ExitReceiver) -> (Ended, bool) {
        let mut stop = self.attempt.stop.clone();
        let ended = tokio::select! {
            biased;
            ended = &mut exit => Ended::Exited(exit_of(ended)),
            reason = stop.requested() => Ended::Stopped(reason, None),
            () = tokio::time::sleep_until(self.deadline) => Ended::TimedOut(None),
            lost = layer_is_lost(context, &self.container) => Ended::Exited(Err(lost)),
        };
        if let Ended::Exited(exit) = &ended {
            // Stop reading output if the exit status is lost. Without an exit status nobody knows whether the command
            // still runs, or whether more output comes.
            let lost = exit.is_err();
            if lost {
                self.stop_reading.cancel();
            }
            return (ended, lost);
        }
        let grace = self.record_stop(context, &ended).await;
        if let Err(error) = stop_command(context, &self.container, grace).await {
            tracing::warn!(container = %self.container, %error, "cannot stop a command");
            self.stop_reading.cancel();
            return (ended, true);
        }
        self.over.cancel();
        // Keep reading, because output that was printed before the stop belongs in the log.
        let exit = exit_after_stop(&mut exit, &self.attempt.progress).await;
        if exit.is_none() {
            self.stop_reading.cancel();
        }
        match (ended, exit) {
            (Ended::TimedOut(_), Some(Ok(exit))) => (Ended::TimedOut(Some(exit)), false),
            (Ended::Stopped(reason, _), Some(Ok(exit))) => (Ended::Stopped(reason, Some(exit)), false),
            (ended, _) => (ended, false),
        }
    }

    /// Records why the command is stopped, so that after a crash its signal is not taken for the user's failure
    /// (promise 2). Returns the command's grace period.
    async fn record_stop<E: Engine>(&self, context: &Context<E>, ended: &Ended) -> Duration {
        match ended {
            Ended::Stopped(StopReason::Shutdown, _) => {
                context.attempts.handed_back(&self.attempt.claim).await;
                self.grace.min(SHUTDOWN_GRACE_MAX)
            }
            Ended::Stopped(StopReason::Cancelled(by), _) => {
                context.attempts.cancelled(&self.attempt.claim, by).await;
                self.grace
            }
            // An abandoned attempt gets no grace period, because nobody will read its last output.
            Ended::Stopped(StopReason::Abandoned, _) => Duration::ZERO,
            Ended::TimedOut(_) | Ended::Exited(_) => self.grace,
        }
    }
}

/// Waits until another step discovers that an image layer is missing from the disk, and this container uses that layer
/// too. The command should then be stopped, because its result would be invalid, and the Engine cannot restore the
/// layer while the container exists.
async fn layer_is_lost<E: Engine>(context: &Context<E>, container: &ContainerName) -> EngineError {
    let mut news = context.host_disk.image_lost.subscribe();
    loop {
        // Waiting cannot fail, because `context` holds the channel's sender.
        let _ = news.changed().await;
        if let Some(layer) = context.engine.lost_layer(container).await {
            return EngineError::LayerLost { layer };
        }
    }
}

/// Stops a command: KILL comes after its grace period, or at once when the worker is told to kill.
async fn stop_command<E: Engine>(
    context: &Context<E>,
    container: &ContainerName,
    grace: Duration,
) -> Result<(), EngineError> {
    tokio::select! {
        biased;
        () = context.kill.cancelled() => {}
        stopped = context.retrying("stop", || context.engine.stop(container, grace)) => return stopped,
    }
    context.retrying("stop", || context.engine.stop(container, Duration::ZERO)).await
}

/// Waits for the exit of a stopped command as long as its output makes progress.
async fn exit_after_stop(
    exit: &mut ExitReceiver,
    progress: &watch::Sender<SpoolProgress>,
) -> Option<Result<Exit, EngineError>> {
    let mut progress = progress.subscribe();
    loop {
        let news = async {
            tokio::select! {
                biased;
                ended = &mut *exit => Some(exit_of(ended)),
                _ = progress.changed() => None,
            }
        };
        match timeout(AFTER_STOP_MAX, news).await {
            Ok(Some(exit)) => return Some(exit),
            Ok(None) => {}
            Err(_) => return None,
        }
    }
}

fn exit_of(received: Result<Result<Exit, EngineError>, oneshot::error::RecvError>) -> Result<Exit, EngineError> {
    let missing =
        || EngineError::Refused { operation: "wait", status: 0, reason: "no exit code was received".to_owned() };
    received.unwrap_or_else(|_| Err(missing()))
}

pub(super) fn started(task: &Task, ran: Duration) -> Started {
    let ran_ms = u64::try_from(ran.as_millis()).unwrap_or(u64::MAX);
    let queue_to_start_ms = now_ms().saturating_sub(task.job.dispatched_at_ms).saturating_sub(ran_ms);
    if ran.is_zero() {
        // Record the latency only for a new command. A command that was adopted after a restart was counted when it
        // started.
        metrics::histogram!(QUEUE_TO_START_SECONDS).record(Duration::from_millis(queue_to_start_ms));
    }
    Started {
        claim: task.attempt.claim.clone(),
        prepare_ms: since_ms(task.delivered),
        queue_to_start_ms,
        container: task.workspace.container().to_string(),
    }
}

fn end_of<E: Engine>(context: &Context<E>, ended: Ended, timeout: Duration) -> End {
    match ended {
        Ended::Exited(Ok(exit)) => End::of(outcome(exit, timeout)),
        // Decide from the command's measured run time whether it has timed out. A command that ended in time has not
        // timed out, even if the worker was late to read its output or to stop it.
        Ended::TimedOut(Some(exit)) if exit.ran.is_some() => End::of(outcome(exit, timeout)),
        Ended::TimedOut(_) => End::of(Outcome::TimedOut),
        Ended::Exited(Err(EngineError::OutOfMemory { .. })) => End::of(Outcome::OomKilled),
        Ended::Exited(Err(error)) => {
            context.note_engine_error(&error);
            End::of_engine(InfraStage::Exec, &error)
        }
        Ended::Stopped(reason, _) => End::stopped(reason, InfraStage::Exec),
    }
}

/// Turns a command's exit into its outcome. Promise 2: only exit codes that come from the kernel are reported. A
/// command that ran past its timeout has timed out, whether this worker ended it or its supervisor did while the worker
/// was away (P17).
fn outcome(exit: Exit, timeout: Duration) -> Outcome {
    if exit.out_of_lease {
        return exclusive::out_of_lease(); // P18
    }
    if exit.ran.is_some_and(|ran| ran >= timeout) {
        return Outcome::TimedOut;
    }
    match exit {
        Exit { status: ExitStatus::Code(0), .. } => Outcome::Passed,
        Exit { oom_killed: true, .. } => Outcome::OomKilled,
        Exit { status: ExitStatus::Code(exit), .. } => Outcome::Failed { exit },
        Exit { status: ExitStatus::Signal(signal), .. } => Outcome::Signaled { signal },
    }
}

#[cfg(test)]
mod tests {
    use ExitStatus::{Code, Signal};

    use super::*;

    #[test]
    fn the_outcome_follows_from_the_kernels_status_and_the_run_time() {
        let limit = Duration::from_secs(10);
        let of = |status, oom_killed, ran: Option<u64>| {
            let ran = ran.map(Duration::from_secs);
            let usage = None;
            let hit = Hit::default();
            outcome(Exit { status, oom_killed, ran, usage, out_of_lease: false, wrote_summary: false, hit }, limit)
        };
        assert_eq!(of(Code(0), false, Some(9)), Outcome::Passed);
        assert_eq!(of(Code(0), true, None), Outcome::Passed, "a child process was killed, and the command coped");
        assert_eq!(of(Code(137), true, Some(1)), Outcome::OomKilled);
        assert_eq!(of(Code(137), false, Some(1)), Outcome::Failed { exit: 137 });
        assert_eq!(of(Signal(9), false, Some(1)), Outcome::Signaled { signal: 9 });
        assert_eq!(of(Signal(9), true, Some(1)), Outcome::OomKilled);
        assert_eq!(of(Signal(9), false, Some(10)), Outcome::TimedOut);
    }
}
