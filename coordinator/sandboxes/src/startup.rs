//! Starts the programs of a sandbox's containers, in the order and with the health checks of `docker compose up --wait`,
//! and then its template's start command.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use longshore_documents::sandboxes::{Record, StartCommand};
use longshore_pipeline::compose::{Condition, Startup};
use longshore_protocol::process::watch;
use longshore_storage::store::documents::DocumentChanges;
use longshore_supervisor::calls::{Cause, Health, Size, Start};
use longshore_supervisor::wire::Status;
use tokio::time::{Instant, sleep};

use crate::call::AWAY_MAX;
use crate::{Sandbox, SandboxError, Sandboxes, Target};

/// How long all services together may take to become ready.
const STARTUP_MS_MAX: u64 = 30 * 60 * 1000;

/// The shell with which clients start every command.
pub(crate) const SHELL: &str = "/bin/bash";

/// How long a template's background command may take to become ready, and the pause between two checks.
const READY_MAX: Duration = Duration::from_secs(50);
const READY_PAUSE: Duration = Duration::from_millis(100);

const READY_TOOLS: &str = include_str!("scripts/ready-tools.sh");

/// The tag by which clients find a container's own program among its processes.
const TAG: &str = "entrypoint";

const TERMINAL: Size = Size { rows: 24, columns: 80 };

/// The conditions that services have met. A service without a health check counts as healthy once it has started.
type Reached = watch::Sender<Vec<(usize, Condition)>>;

impl Sandboxes {
    /// Starts everything that runs in the background of a new container.
    pub(crate) async fn start_service(
        self: &Arc<Self>,
        sandbox: &Arc<Sandbox>,
        setup: Option<&str>,
        abandoned: impl Future<Output = ()>,
    ) -> Result<(), SandboxError> {
        let record = sandbox.record();
        if let Some(setup) = setup {
            Box::pin(self.run_setup(sandbox, setup)).await?;
        }
        if record.container.equipment.may_have_programs() {
            // The sandbox's own time begins when it is ready.
            self.set_timeout(sandbox, STARTUP_MS_MAX + AWAY_MAX.as_secs() * 1000).await?;
            let started = tokio::select! {
                biased;
                started = Box::pin(self.start_programs(sandbox)) => started,
                () = abandoned => Err(SandboxError::Abandoned),
            };
            started.and(self.set_timeout(sandbox, record.timeout_ms).await)?;
        }
        if let Some(command) = record.service.clone() {
            self.run_start_command(sandbox, command).await?;
        }
        if record.is_starting {
            let _turn = sandbox.turn.lock().await;
            let ready = Record { is_starting: false, ..Record::clone(&sandbox.record()) };
            self.update(sandbox, ready, DocumentChanges::new()).await?;
        }
        Ok(())
    }

    async fn run_setup(self: &Arc<Self>, sandbox: &Arc<Sandbox>, setup: &str) -> Result<(), SandboxError> {
        // The client's variables may have replaced the image's PATH.
        let script = format!("PATH=$PATH:/usr/bin:/bin\n{setup}");
        let start = Start {
            argv: [SHELL, "-p", "-c", &script].map(str::to_owned).into(),
            user: Some("0".to_owned()),
            workdir: Some("/".to_owned()),
            ..Start::default()
        };
        match self.start(Arc::clone(sandbox).into(), start).await?.finish().await? {
            (ended, _) if ended.status == Status::Code(0) => Ok(()),
            (_, output) => Err(SandboxError::Invalid(format!("cannot create the account `user`: {output}"))),
        }
    }

    async fn run_start_command(
        self: &Arc<Self>,
        sandbox: &Arc<Sandbox>,
        StartCommand { start, ready }: StartCommand,
    ) -> Result<(), SandboxError> {
        let give_up = Instant::now() + READY_MAX;
        self.start(Arc::clone(sandbox).into(), script(&start, None)).await?;
        let Some(ready) = ready else { return Ok(()) };
        let check = format!("{READY_TOOLS}{ready}");
        while Instant::now() < give_up {
            let left = u64::try_from(give_up.duration_since(Instant::now()).as_millis()).ok();
            if self.start(Arc::clone(sandbox).into(), script(&check, left)).await?.finish().await?.0.status
                == Status::Code(0)
            {
                return Ok(());
            }
            sleep(READY_PAUSE).await;
        }
        Err(SandboxError::Invalid(format!("the template's `{ready}` did not pass within {} s", READY_MAX.as_secs())))
    }

    /// Returns when all programs have been started and are healthy. They go on without a reader of their output.
    async fn start_programs(self: &Arc<Self>, sandbox: &Arc<Sandbox>) -> Result<(), SandboxError> {
        let record = sandbox.record();
        let equipment = &record.container.equipment;
        let reached = Reached::default();
        let run = async |position: usize| {
            let name = &equipment.members[position].name;
            let ran =
                self.run_program(Target::of_member(sandbox, name)?, position, &equipment.startups, &reached).await;
            ran.map_err(|error| match error {
                SandboxError::Invalid(what) => SandboxError::Invalid(format!("the service `{name}` {what}")),
                SandboxError::Inside(why) if why.cause != Cause::Other => {
                    SandboxError::Invalid(format!("the service `{name}` cannot start: {why}"))
                }
                error => error,
            })
        };
        let positions = 0..equipment.startups.len();
        let all_healthy: Vec<_> = positions.clone().map(|position| (position, Condition::Healthy)).collect();
        tokio::select! {
            biased;
            ended = try_join_all(positions.map(run)) => ended.map(drop),
            () = until(&reached, &all_healthy) => Ok(()),
            () = sleep(Duration::from_millis(STARTUP_MS_MAX)) => {
                Err(SandboxError::Invalid(format!("the services were not ready after {} s", STARTUP_MS_MAX / 1000)))
            }
        }
    }

    /// Follows a container's program to its end.
    async fn run_program(
        self: &Arc<Self>,
        target: Target,
        position: usize,
        all: &[Startup],
        reached: &Reached,
    ) -> Result<(), SandboxError> {
        let startup = &all[position];
        let reach = |condition| reached.send_modify(|all| all.push((position, condition)));
        let is_awaited = |condition| all.iter().any(|other| other.depends_on.contains(&(position, condition)));
        let of_image = self.program_of(&target).await?;
        let argv = startup.program.argv(&of_image);
        let health = startup
            .program
            .health
            .completed(&of_image.health, &[])
            .filter(|_| !argv.is_empty() && !is_awaited(Condition::Completed));
        if health.is_none() && is_awaited(Condition::Healthy) {
            return Err(SandboxError::Invalid("has no health check, but another service waits for one".to_owned()));
        }
        until(reached, &startup.depends_on).await;
        if argv.is_empty() {
            [Condition::Started, Condition::Healthy, Condition::Completed].into_iter().for_each(reach);
            return Ok(());
        }
        let terminal = startup.has_terminal.then_some(TERMINAL);
        let start = Start {
            argv,
            tag: Some(TAG.to_owned()),
            input: startup.has_input,
            terminal,
            restart: startup.restart,
            ..Start::default()
        };
        let program = self.start(target.clone(), start).await?.without_limit();
        reach(Condition::Started);
        let mut is_healthy = false;
        let check = async {
            if let Some(health) = &health {
                self.await_health(&target, health).await?;
            }
            is_healthy = true;
            reach(Condition::Healthy);
            pending().await
        };
        let (ended, output) = tokio::select! {
            biased;
            failed = check => return failed,
            ended = program.finish() => ended?,
        };
        if ended.status != Status::Code(0) || !is_healthy {
            let how = if ended.out_of_memory {
                "ran out of memory".to_owned()
            } else {
                format!("exited with {}", ended.status.code())
            };
            return Err(SandboxError::Invalid(format!("{how} before the sandbox was ready: {output}")));
        }
        reach(Condition::Completed);
        Ok(())
    }

    /// Keeps Docker's pauses. A quicker check would often pass for the temporary server that a database's image runs
    /// while it initializes.
    async fn await_health(self: &Arc<Self>, target: &Target, health: &Health) -> Result<(), SandboxError> {
        let began = Instant::now();
        let is_starting = || began.elapsed() < Duration::from_millis(health.start_period_ms);
        let mut failures = 0;
        loop {
            let pause_ms = if is_starting() { health.start_interval_ms } else { health.interval_ms };
            sleep(Duration::from_millis(pause_ms)).await;
            let counts = !is_starting();
            let start = Start { argv: health.test.clone(), timeout_ms: Some(health.timeout_ms), ..Start::default() };
            let output = match self.start(target.clone(), start).await {
                Err(SandboxError::Inside(failure)) => failure.reason,
                started => match started?.finish().await? {
                    (ended, _) if ended.status == Status::Code(0) => return Ok(()),
                    (ended, output) => format!("its check exited with {}: {output}", ended.status.code()),
                },
            };
            failures += u64::from(counts);
            if failures >= health.retries {
                return Err(SandboxError::Invalid(format!("is unhealthy: {output}")));
            }
        }
    }
}

fn script(text: &str, timeout_ms: Option<u64>) -> Start {
    Start { argv: [SHELL, "-l", "-c", text].map(str::to_owned).into(), timeout_ms, ..Start::default() }
}

async fn until(reached: &Reached, wanted: &[(usize, Condition)]) {
    drop(reached.subscribe().wait_for(|reached| wanted.iter().all(|it| reached.contains(it))).await);
}
