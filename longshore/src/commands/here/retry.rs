//! `longshore retry RUN` for a run of this machine.

use longshore_client::Client;
use longshore_client::feed::Baseline;
use longshore_core::view::{RunOutcome, Verdict};
use longshore_protocol::RunId;
use longshore_storage::history::Owner;
use longshore_wire::runs::RunEvent;

use crate::approvals::Asking;
use crate::cli::{Output, RetryArgs};
use crate::commands::retry::retry;
use crate::embedded::{Embedded, Session, Settings, find_engine, still_running};
use crate::failure::{EXIT_CANCELLED, Failure};
use crate::follow::{Host, close, follow};
use crate::render::rows::has_rows;
use crate::signals::Interrupts;
use crate::state_dir::StateDir;

/// Retries a run in this process, as `longshore run` does.
pub(crate) async fn run(
    state: StateDir,
    run: RunId,
    reader: &Client,
    args: &RetryArgs,
    output: Output,
) -> Result<u8, Failure> {
    // Check that the run can be retried here before starting a coordinator or a worker.
    if state.history().owner(run) == Owner::Up {
        reader.run(run).await?;
        return Err(Failure::input(format!("run {} belongs to `longshore up`, which is not running", run.short()))
            .hint("start it"));
    }
    if state.history().is_attended(run) {
        return Err(still_running(run));
    }
    let baseline = Baseline::now(reader, run).await?;
    let has_passed = baseline.run.summary.outcome == Some(RunOutcome::Passed);
    if has_passed && args.step.is_none() && !has_rows(&baseline.run, &[Verdict::Failed]) {
        return Err(Failure::input(format!("nothing to retry: every step of run {} passed", run.short())));
    }
    let store = state.history().run_store(run);
    let worker = state.owner(run);
    let past = longshore_coordinator::past(&store, run, &worker);
    let (found, past) = tokio::join!(find_engine(args.docker.as_deref()), past);
    let unreadable = |reason: String| Failure::infra(format!("the store of run {run} cannot be read: {reason}"));
    let past = past.map_err(|error| unreadable(error.to_string()))?;
    let past = past.ok_or_else(|| unreadable("it holds no pipeline".to_owned()))?;
    let settings = Settings::new(args.slots, &args.grants, &past.pipeline)?;
    let found = found?;
    let session = Session::next(&state, &past, &baseline.run, &found).await?;
    let mut interrupts = Interrupts::catch()?;
    let mut embedded = Embedded::start(state, run, session, found, settings).await?;
    let done = retry_and_follow(&mut embedded, run, args, baseline, output, &mut interrupts).await;
    close(embedded, &mut interrupts).await;
    done
}

async fn retry_and_follow(
    embedded: &mut Embedded,
    run: RunId,
    args: &RetryArgs,
    mut baseline: Baseline,
    output: Output,
    interrupts: &mut Interrupts,
) -> Result<u8, Failure> {
    let client = embedded.client().clone();
    let summary = &baseline.run.summary;
    // If the run's previous process died in the middle of a cancellation, wait for the cancellation to finish. Steps
    // can be retried only after the run has ended.
    if summary.outcome.is_none() && summary.cancelling {
        let mut events = client.events(run);
        loop {
            let event = tokio::select! {
                biased;
                () = interrupts.next() => return Ok(EXIT_CANCELLED),
                failure = embedded.failed() => return Err(failure),
                event = events.next_event() => event?,
            };
            if matches!(event, RunEvent::End) {
                break;
            }
            // Answer approval requests while waiting, because a cleanup step of the cancelled run may need an approval.
            Asking::among([&event]).answer(embedded, run).await?;
        }
        baseline = Baseline::now(&client, run).await?;
    }
    if baseline.run.summary.outcome.is_some() {
        retry(&client, run, args).await?;
        baseline = baseline.without_retried(&client.run(run).await?);
    }
    follow(run, Host::Here(embedded), Some(baseline), output, interrupts).await
}
