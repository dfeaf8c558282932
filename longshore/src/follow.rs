//! Shows a run until it is settled, and handles Ctrl-C meanwhile.

use std::collections::BTreeMap;
use std::future::pending;
use std::time::Duration;

use longshore_client::Client;
use longshore_client::feed::{Baseline, Feed, Update};
use longshore_core::view::{RunOutcome, RunView};
use longshore_protocol::RunId;
use tokio::time::{MissedTickBehavior, interval};

use crate::approvals::Asking;
use crate::cli::Output;
use crate::commands::log_tail::{cause_lines, tests_text};
use crate::embedded::Embedded;
use crate::failure::{EXIT_CANCELLED, EXIT_INFRA, Failure};
use crate::render::json::JsonProgress;
use crate::render::progress::Progress;
use crate::render::screen;
use crate::render::steps::failed_steps;
use crate::render::style::Style;
use crate::signals::Interrupts;

/// How often the live display is redrawn. It shows times in tenths of a second.
const TICK: Duration = Duration::from_millis(100);

/// Where the run that is being followed is executed.
pub(crate) enum Host<'a> {
    /// The run executes in this process, and Ctrl-C cancels it.
    Here(&'a mut Embedded),
    /// The run executes on a fleet, and continues after Ctrl-C.
    Fleet(&'a Client),
}

/// Follows a run to its end and returns its exit code. `baseline` is the run's state before a retry or a resume. If it
/// is given, only later changes are shown.
pub(crate) async fn follow(
    run: RunId,
    mut host: Host<'_>,
    baseline: Option<Baseline>,
    output: Output,
    interrupts: &mut Interrupts,
) -> Result<u8, Failure> {
    let client = host.client().clone();
    let (known, log_id) = baseline.map(|Baseline { run, log_id }| (run, log_id)).unzip();
    let mut printer = Printer::new(output, known);
    let mut feed = Feed::open(&client, run, log_id);
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut print_failure: Option<Failure> = None;
    loop {
        let printed = tokio::select! {
            biased;
            () = interrupts.next() => match host.interrupt(run, interrupts.received()).await? {
                Some(exit_code) => return Ok(exit_code),
                None => continue,
            },
            failure = host.failed() => return Err(failure),
            updates = feed.next() => {
                let updates = updates?;
                if updates.is_empty() {
                    break;
                }
                let events = updates.iter().filter_map(|it| if let Update::Run(event) = it { Some(&**event) } else { None });
                let asking = Asking::among(events);
                let printed = printer.print(updates);
                match &host {
                    Host::Here(here) => asking.answer(here, run).await?,
                    Host::Fleet(_) => asking.tell(run),
                }
                printed
            }
            _ = ticks.tick(), if printer.needs_ticks() => printer.print(Vec::new()),
        };
        // Printing fails if stdout was closed or its disk is full. A run on a fleet then continues, but a run in this
        // process is cancelled.
        if let Err(failure) = printed {
            match host {
                Host::Fleet(_) => return Err(failure),
                Host::Here(_) if print_failure.is_some() => {}
                Host::Here(_) => {
                    print_failure = Some(failure);
                    client.cancel(run).await?;
                }
            }
        }
    }
    match print_failure {
        None => printer.finish(host.client()).await?,
        Some(Failure::ClosedPipe) => {}
        Some(failure) => return Err(failure),
    }
    Ok(printer.run().and_then(|run| run.summary.outcome).map_or(EXIT_INFRA, RunOutcome::exit_code))
}

/// Shuts down a run in this process, and cleans up after it. Stops waiting if the user has already pressed Ctrl-C three
/// times or presses it during the shutdown, because the Docker Engine might never respond.
pub(crate) async fn close(embedded: Embedded, interrupts: &mut Interrupts) {
    let leave = async {
        if interrupts.received() < LEAVE_AT {
            interrupts.next().await;
        }
    };
    tokio::select! {
        biased;
        () = leave => screen::note("longshore: leaving; the next `longshore run` removes the containers"),
        () = embedded.close() => {}
    }
}

/// The third Ctrl-C exits. The first cancels the run, and the second kills its steps, including clean-up steps.
const LEAVE_AT: u32 = 3;

impl Host<'_> {
    fn client(&self) -> &Client {
        match self {
            Self::Here(embedded) => embedded.client(),
            Self::Fleet(client) => client,
        }
    }

    /// Waits for the coordinator or the worker in this process to fail. Never returns for a run on a fleet.
    async fn failed(&mut self) -> Failure {
        match self {
            Self::Here(embedded) => embedded.failed().await,
            Self::Fleet(_) => pending().await,
        }
    }

    /// Handles the n-th Ctrl-C. Returns an exit code if this process ends now.
    async fn interrupt(&self, run: RunId, nth: u32) -> Result<Option<u8>, Failure> {
        match (self, nth) {
            (Self::Fleet(_), _) => {
                let run = run.short();
                screen::note(&format!(
                    "longshore: the run goes on; follow it with `longshore watch {run}`, or end it with `longshore \
                     cancel {run}`"
                ));
                Ok(Some(EXIT_CANCELLED))
            }
            (Self::Here(embedded), 1) => {
                screen::note("longshore: cancelling; steps get their grace period, Ctrl-C again kills them");
                embedded.client().cancel(run).await?;
                Ok(None)
            }
            (Self::Here(embedded), 2) => {
                screen::note("longshore: killing the steps that still run");
                // Cancel the run a second time, which also cancels its cleanup steps.
                embedded.client().cancel(run).await?;
                embedded.kill_cancelled_steps();
                Ok(None)
            }
            (Self::Here(_), _) => Ok(Some(EXIT_CANCELLED)),
        }
    }
}

/// Prints a run's progress as text or as JSON.
enum Printer {
    Text(Box<Progress>),
    Json(JsonProgress),
}

impl Printer {
    fn new(output: Output, baseline: Option<RunView>) -> Self {
        match output {
            Output::Text => Self::Text(Box::new(Progress::new(Style::detect(), baseline))),
            Output::Json => Self::Json(JsonProgress::default()),
        }
    }

    fn print(&mut self, updates: Vec<Update>) -> Result<(), Failure> {
        match self {
            Self::Text(progress) => progress.print(updates)?,
            Self::Json(progress) => progress.print(updates)?,
        }
        Ok(())
    }

    fn needs_ticks(&self) -> bool {
        match self {
            Self::Text(progress) => progress.needs_ticks(),
            Self::Json(_) => false,
        }
    }

    async fn finish(&mut self, client: &Client) -> Result<(), Failure> {
        match self {
            Self::Text(progress) => {
                let mut causes = BTreeMap::new();
                let mut tests = String::new();
                if let Some(run) = progress.run() {
                    for (view, _) in failed_steps(run) {
                        causes.insert(view.step.clone(), cause_lines(client, run.summary.run, &view.step).await);
                    }
                    tests = tests_text(client, run, Style::detect()).await;
                }
                progress.finish(&causes, &tests, &client.hosts().await)?;
            }
            Self::Json(progress) => progress.finish()?,
        }
        Ok(())
    }

    fn run(&self) -> Option<&RunView> {
        match self {
            Self::Text(progress) => progress.run(),
            Self::Json(progress) => progress.run(),
        }
    }
}
