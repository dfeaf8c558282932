//! Submits runs and waits for them on the coordinator's event stream. This gives an exact end time, and avoids polling
//! that would disturb the measurement.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use longshore_core::view::{AttemptView, RunOutcome, RunView, StepView};
use longshore_protocol::{Outcome, RunId};
use longshore_tests::Fleet;
use longshore_wire::runs::{RunEvent, SubmitRequest};
use reqwest::Client;

use crate::failure::{Failure, Result};

/// A run that takes longer is stuck. The longest one commits 100,000 files, which can take minutes.
const PATIENCE: Duration = Duration::from_mins(10);

/// A client that ignores proxies in the environment.
pub(crate) fn http() -> Result<Client> {
    Ok(longshore_protocol::http::plain().no_proxy().build()?)
}

/// The wall clock, in ms since 1970. The coordinator and the steps use the same one.
pub(crate) fn now_ms() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0.0, |since| since.as_secs_f64() * 1e3)
}

/// Polls at this interval until `look` returns something. Used when there is no event to wait for, and for runs of
/// thousands of steps, where streaming the events would slow down the coordinator being measured.
pub(crate) async fn until<T>(
    what: &str,
    every: Duration,
    patience: Duration,
    mut look: impl AsyncFnMut() -> Result<Option<T>>,
) -> Result<T> {
    let mut looks = tokio::time::interval(every);
    let looking = async {
        loop {
            looks.tick().await;
            if let Some(seen) = look().await? {
                return Ok(seen);
            }
        }
    };
    let timed_out = || Failure::new(format!("not reached within {} s: {what}", patience.as_secs()));
    tokio::time::timeout(patience, looking).await.unwrap_or_else(|_| Err(timed_out()))
}

/// A run that has passed.
pub(crate) struct PassedRun {
    pub(crate) view: RunView,
    /// The time from submission until this client learned that the run had settled.
    pub(crate) settled: Duration,
    /// The time from submission until the store had every byte of the run's logs.
    pub(crate) closed: Duration,
}

/// Submits a pipeline and waits until it has passed.
pub(crate) async fn run(fleet: &Fleet, pipeline: &str) -> Result<PassedRun> {
    let submitted = Instant::now();
    let run = submit(fleet, pipeline).await?;
    passes(fleet, run, submitted).await
}

/// Waits until a run has passed.
pub(crate) async fn passes(fleet: &Fleet, run: RunId, submitted: Instant) -> Result<PassedRun> {
    let http = http()?;
    let watched = tokio::time::timeout(PATIENCE, watch(&http, fleet, run, submitted)).await;
    let (settled, closed) = watched.map_err(|_| Failure::new(format!("run {run} does not end")))??;
    let view = view(fleet, run).await?;
    check_passed(&view)?;
    Ok(PassedRun { view, settled, closed })
}

/// A run as it is now.
pub(crate) async fn view(fleet: &Fleet, run: RunId) -> Result<RunView> {
    let http = http()?;
    Ok(http.get(fleet.url(&format!("/v1/runs/{run}"))).send().await?.json().await?)
}

/// A request body with an already parsed pipeline, so that all remaining work is the coordinator's.
#[derive(Clone)]
pub(crate) struct Request {
    pub(crate) run: RunId,
    path: &'static str,
    body: Vec<u8>,
}

/// Parses a pipeline.
pub(crate) fn prepare(pipeline: &str) -> Result<Request> {
    let plan = longshore_pipeline::parse("bench.yaml", pipeline)
        .map_err(|diagnostics| Failure::new(format!("{diagnostics}\n{diagnostics:?}")))?;
    let run = RunId::new();
    let request = SubmitRequest { run: Some(run), pipeline: plan };
    Ok(Request { run, path: request.path(), body: serde_json::to_vec(&request)? })
}

impl Request {
    /// Submits the run.
    pub(crate) async fn send(self, fleet: &Fleet) -> Result<RunId> {
        let run = self.run;
        let answer = self.post(&http()?, fleet).await?;
        let status = answer.status();
        let text = answer.text().await?;
        if status.is_success() { Ok(run) } else { Err(Failure::new(format!("submit: {status}: {text}"))) }
    }

    /// Sends the request and returns the response, whatever its status.
    pub(crate) async fn post(self, http: &Client, fleet: &Fleet) -> Result<reqwest::Response> {
        Ok(http.post(fleet.url(self.path)).header("content-type", "application/json").body(self.body).send().await?)
    }
}

/// Submits a pipeline.
pub(crate) async fn submit(fleet: &Fleet, pipeline: &str) -> Result<RunId> {
    prepare(pipeline)?.send(fleet).await
}

/// Waits until a step of a run has passed. Returns the run at that time.
pub(crate) async fn until_passed(fleet: &Fleet, run: RunId, step: &str) -> Result<RunView> {
    let http = http()?;
    let mut events = Events::open(&http, fleet, run).await?;
    let is_over = |view: &StepView| view.step.as_str() == step && view.outcome.is_some();
    while let Some(event) = events.next().await? {
        let over = match &event {
            RunEvent::View { view } => view.steps.iter().any(is_over),
            RunEvent::Step { step } => is_over(step),
            RunEvent::Run { .. } => false,
            RunEvent::End => true,
        };
        if over {
            break;
        }
    }
    let view = view(fleet, run).await?;
    match view.steps.iter().find(|view| view.step.as_str() == step) {
        Some(passed) if passed.outcome.as_ref().is_some_and(Outcome::is_passed) => Ok(view),
        other => Err(Failure::new(format!("{step} of run {run} did not pass: {other:?}"))),
    }
}

/// The events of a run.
pub(crate) struct Events {
    answer: reqwest::Response,
    unread: Vec<u8>,
}

impl Events {
    pub(crate) async fn open(http: &Client, fleet: &Fleet, run: RunId) -> Result<Self> {
        let answer = http.get(fleet.url(&format!("/v1/runs/{run}/events"))).send().await?;
        Ok(Self { answer, unread: Vec::new() })
    }

    /// The next event. `None` after the last one, which is `End`.
    pub(crate) async fn next(&mut self) -> Result<Option<RunEvent>> {
        loop {
            while let Some(end) = self.unread.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.unread.drain(..=end).collect();
                if let Some(data) = line.strip_prefix(b"data:") {
                    return Ok(Some(serde_json::from_slice(data)?));
                }
            }
            let Some(chunk) = self.answer.chunk().await? else { return Ok(None) };
            self.unread.extend_from_slice(&chunk);
        }
    }
}

/// Waits until a run is settled and its logs are closed. Returns how long each took.
async fn watch(http: &Client, fleet: &Fleet, run: RunId, submitted: Instant) -> Result<(Duration, Duration)> {
    let mut events = Events::open(http, fleet, run).await?;
    let mut settled = None;
    while let Some(event) = events.next().await? {
        let over = match event {
            RunEvent::View { view } => view.summary.outcome.is_some(),
            RunEvent::Run { run } => run.outcome.is_some(),
            RunEvent::Step { .. } => false,
            RunEvent::End => {
                let closed = submitted.elapsed();
                return Ok((settled.unwrap_or(closed), closed));
            }
        };
        if over {
            settled.get_or_insert_with(|| submitted.elapsed());
        }
    }
    Err(Failure::new(format!("the events of {run} ended early")))
}

fn check_passed(view: &RunView) -> Result<()> {
    if view.summary.outcome == Some(RunOutcome::Passed) {
        return Ok(());
    }
    let bad = view.steps.iter().find(|step| step.outcome.as_ref().is_none_or(|outcome| !outcome.is_passed()));
    Err(Failure::new(format!("run {} did not pass: {bad:?}", view.summary.run)))
}

/// The attempt that gave a step its outcome.
pub(crate) fn last_attempt(step: &StepView) -> Result<&AttemptView> {
    step.attempts.last().ok_or_else(|| Failure::new(format!("{} has no attempt", step.step)))
}

/// The log of a step's first attempt.
pub(crate) async fn log(fleet: &Fleet, run: RunId, step: &str) -> Result<String> {
    let http = http()?;
    let request = http.get(fleet.url(&format!("/v1/runs/{run}/logs"))).query(&[("step", step), ("attempt", "1")]);
    Ok(request.send().await?.error_for_status()?.text().await?)
}
