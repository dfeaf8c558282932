//! A submitted run: wait for it, look at it, act on it.

use std::time::Duration;

use longshore_core::view::{AttemptView, RunOutcome, RunView, StepPhase, StepView};
use longshore_core::why::Why;
use longshore_protocol::{Attempt, Outcome, RunId};
use longshore_wire::logs::event::LogLine;
use serde_json::{Value, json};

use crate::engine::remove_images;
use crate::fleet::Fleet;
use crate::wait::{PATIENCE, poll};

/// A run of a fleet.
#[derive(Clone, Copy, Debug)]
pub struct Run<'a> {
    fleet: &'a Fleet,
    /// Its id.
    pub id: RunId,
}

impl<'a> Run<'a> {
    pub(crate) fn new(fleet: &'a Fleet, id: RunId) -> Self {
        Self { fleet, id }
    }

    /// Waits until the run has settled and its logs are closed, and checks that it has this outcome.
    pub async fn settles(&self, outcome: RunOutcome) -> RunView {
        self.settles_within(PATIENCE, outcome).await
    }

    /// Like `settles`, but for a run that takes longer than [`PATIENCE`].
    pub async fn settles_within(&self, patience: Duration, outcome: RunOutcome) -> RunView {
        let is_over =
            |view: &RunView| view.summary.outcome.is_some() && all_attempts(view).all(|attempt| attempt.log_closed);
        let view = self.until_within(patience, "it is settled", is_over).await;
        assert_eq!(view.summary.outcome, Some(outcome), "{}", excerpt(&view));
        view
    }

    /// Waits until a step's command runs.
    pub async fn until_running(&self, step: &str) {
        let is_running = |view: &RunView| {
            view.steps.iter().any(|other| other.step.as_str() == step && other.phase == StepPhase::Running)
        };
        self.until(&format!("{step} is running"), is_running).await;
    }

    /// Waits until a step's log contains this text.
    pub async fn prints(&self, step: &str, text: &str) {
        let printed = poll(Duration::from_millis(50), || async { self.log(step).await.contains(text) }).await;
        assert!(printed, "{step} does not print {text:?}: {:#?}", self.view().await);
    }

    /// Waits until the run's view satisfies a condition.
    pub async fn until(&self, what: &str, holds: impl Fn(&RunView) -> bool) -> RunView {
        self.until_within(PATIENCE, what, holds).await
    }

    async fn until_within(&self, patience: Duration, what: &str, holds: impl Fn(&RunView) -> bool) -> RunView {
        // Polls and does not follow the events: the coordinator may be killed and restarted meanwhile.
        let polling = async {
            loop {
                let began = tokio::time::Instant::now();
                let view = self.view().await;
                if holds(&view) {
                    return view;
                }
                // The response for a run of a thousand steps is large. Sleep ten times as long as the request took, so
                // that polling uses little of the coordinator's time.
                tokio::time::sleep(Duration::from_millis(50).max(began.elapsed() * 10)).await;
            }
        };
        match tokio::time::timeout(patience, polling).await.ok() {
            Some(view) => view,
            None => panic!("not reached: {what}: {}", excerpt(&self.view().await)),
        }
    }

    /// The run as the coordinator shows it.
    pub async fn view(&self) -> RunView {
        self.fleet.get(&format!("/v1/runs/{}", self.id)).await
    }

    /// A step as the coordinator shows it.
    pub async fn step(&self, name: &str) -> StepView {
        let view = self.view().await;
        let step = view.steps.iter().find(|step| step.step.as_str() == name);
        step.unwrap_or_else(|| panic!("no step {name} in {view:?}")).clone()
    }

    /// The container of a step's last attempt. Waits until it is known.
    pub async fn container(&self, step: &str) -> String {
        let container = |view: &RunView| {
            let step = view.steps.iter().find(|other| other.step.as_str() == step)?;
            step.attempts.last()?.container.clone()
        };
        let view = self.until(&format!("{step} has a container"), |view| container(view).is_some()).await;
        container(&view).expect("waited for")
    }

    /// The log of a step's last attempt: both streams, in the order of arrival.
    pub async fn log(&self, step: &str) -> String {
        self.log_of(&self.step(step).await).await
    }

    /// Like `log`, but takes the step's view, so that the whole run need not be fetched again.
    pub(crate) async fn log_of(&self, step: &StepView) -> String {
        match step.attempts.last() {
            Some(last) => self.fleet.log(self.id, step.step.as_str(), last.attempt).await,
            None => String::new(),
        }
    }

    /// The log of an attempt of a rebuild, which has a name of its own.
    pub async fn log_of_rebuild(&self, name: &str, attempt: u32) -> String {
        self.fleet.log(self.id, name, Attempt(attempt)).await
    }

    /// The first `count` lines of a step's log as the API sends them line by line.
    pub async fn log_lines(&self, step: &str, count: usize) -> Vec<LogLine> {
        self.fleet.log_lines(self.id, step, count).await
    }

    /// Why a step is in its state.
    pub async fn why(&self, step: &str) -> Why {
        self.fleet.get(&format!("/v1/runs/{}/steps/{step}/why", self.id)).await
    }

    /// The records of a step's rows, as `longshore results --format jsonl` prints them.
    pub async fn results(&self, step: &str) -> Vec<Value> {
        let printed = self.fleet.cli(&["results", &self.id.to_string(), step, "--format", "jsonl"]).await;
        let records = printed.lines().filter(|line| !line.starts_with("longshore: the run is still in progress"));
        records.map(|line| serde_json::from_str(line).unwrap_or_else(|e| panic!("{e}: {line}"))).collect()
    }

    /// Cancels the run.
    pub async fn cancel(&self) {
        self.fleet.post(&format!("/v1/runs/{}/cancel", self.id), &json!({})).await;
    }

    /// Cancels one of the run's steps.
    pub async fn cancel_step(&self, step: &str) {
        self.fleet.post(&format!("/v1/runs/{}/steps/{step}/cancel", self.id), &json!({})).await;
    }

    /// Retries the steps that did not pass; with `only`, those with one of these outcomes.
    pub async fn retry(&self, only: &[&str]) {
        self.fleet.post(&format!("/v1/runs/{}/retry", self.id), &json!({ "only": only })).await;
    }

    /// Removes the run's snapshots from the fleet's Docker Engines. This is needed because snapshots made with
    /// `snapshot: always` outlive their run, and all tests share the Engines. All runs of the fleet must have settled.
    pub async fn remove_snapshots(&self) {
        // Wait for the containers to go first. Removing an image that a container still uses would only untag it.
        for view in self.fleet.worker_views().await {
            for name in self.fleet.workers.keys() {
                self.fleet.no_container_left(name, &view.worker).await;
            }
        }
        let view = self.view().await;
        let snapshots: Vec<_> = all_attempts(&view).filter_map(|attempt| attempt.snapshot.as_ref()).collect();
        for engine in self.fleet.engines().iter().filter(|_| !snapshots.is_empty()) {
            remove_images(engine, &snapshots.iter().map(|id| id.as_str()).collect::<Vec<_>>());
        }
    }
}

/// The attempts of all steps and of their rebuilds.
pub(crate) fn all_attempts(view: &RunView) -> impl Iterator<Item = &AttemptView> {
    let rebuilds = view.steps.iter().flat_map(|step| &step.rebuilds).flat_map(|rebuild| &rebuild.attempts);
    view.steps.iter().flat_map(|step| &step.attempts).chain(rebuilds)
}

/// Describes a run for the output of a failed test. For a long run, lists only the steps that did not pass at the first
/// attempt.
fn excerpt(view: &RunView) -> String {
    if view.steps.len() < 20 {
        return format!("{view:#?}");
    }
    let passed_at_once = |step: &&StepView| step.outcome == Some(Outcome::Passed) && step.attempts.len() == 1;
    let others: Vec<_> = view.steps.iter().filter(|step| !passed_at_once(step)).take(20).collect();
    format!("{:#?}, and the first steps that did not pass at the first attempt: {others:#?}", view.summary)
}
