//! The checks that every test of a fleet ends with: each run has settled once, no log line is missing, and no container
//! is left. `tests/src/check.rs` checks the same promises for real processes.

use std::collections::HashMap;

use longshore_core::view::{RunView, StepPhase};
use longshore_engine::Containers as _;
use longshore_protocol::Outcome;
use serde_json::{Value, json};

use crate::{FakeEngine, Fleet, until};

impl Fleet {
    /// Ends all sandboxes, waits until every other run has settled, checks the promises of
    /// `docs/internals/architecture.md`, and stops the fleet. A worker that the test has stopped counts as gone for
    /// good, so its Engine is not checked.
    pub async fn check_and_stop(mut self) {
        until("every run has settled", async || self.end_sandboxes().await).await;
        for summary in self.runs("").await {
            let view = self.with_closed_logs(summary.run).await;
            self.check_settled_once(&view).await;
            self.check_no_line_missing(&view).await;
        }
        for worker in 0..self.hosts.len() {
            if self.hosts[worker].worker.is_some() {
                self.stop_worker(worker).await;
                let left = containers(self.engine(worker)).await;
                assert!(left.is_empty(), "worker {worker} has stopped and left {left:?}");
            }
        }
        self.stop_coordinator().await;
    }

    /// Cancels the open runs of sandboxes. Returns whether all runs of the fleet had already settled.
    async fn end_sandboxes(&self) -> bool {
        for open in self.runs("sandboxes=true").await.iter().filter(|run| run.outcome.is_none() && !run.cancelling) {
            // The answer does not matter: the run may have settled meanwhile, and otherwise the next look finds it.
            self.post(&format!("/v1/runs/{}/cancel?tenant=*", open.run), &json!({})).await;
        }
        self.runs("").await.iter().all(|run| run.outcome.is_some())
    }

    /// Promise 1: a run and its steps settle once, and once more for each retry by a user.
    async fn check_settled_once(&self, view: &RunView) {
        let journal = self.journal(view.summary.run).await;
        let of_type = |kind: &'static str| journal.iter().filter(move |entry| entry["type"] == kind);
        assert_eq!(of_type("run_settled").count(), 1 + view.summary.retries as usize, "{journal:?}");
        let retried = counts(of_type("retry_asked").filter_map(|entry| entry["steps"].as_array()).flatten());
        let settled = counts(of_type("settled").map(|entry| &entry["execution"]));
        for step in &view.steps {
            let execution = json!(step.execution);
            let [retries, settled] = [&retried, &settled].map(|counts| counts.get(&execution).copied().unwrap_or(0));
            assert_eq!((step.phase, settled), (StepPhase::Settled, 1 + retries), "{}: {journal:?}", step.step);
            if let (Some(Outcome::Passed), Some(last)) = (&step.outcome, step.attempts.last()) {
                // Promise 2: a step passes only if its worker has reported that.
                assert_eq!(last.outcome, Some(Outcome::Passed), "{}", step.step);
            }
        }
    }

    /// Promise 3: the store has every byte of output that an attempt's worker has counted.
    async fn check_no_line_missing(&self, view: &RunView) {
        for step in &view.steps {
            for attempt in &step.attempts {
                let Some(output) = attempt.output else { continue };
                let query = [("step", step.step.as_str()), ("attempt", &attempt.attempt.to_string())];
                let stored = self.request_log(view.summary.run, &query).await.body.len() as u64;
                assert_eq!(stored, output.total(), "bytes of {}, attempt {}", step.step, attempt.attempt);
            }
        }
    }
}

async fn containers(engine: &FakeEngine) -> Vec<String> {
    engine.containers().await.expect("the Engine lists its containers").iter().map(ToString::to_string).collect()
}

/// How often each value occurs.
fn counts<'a>(values: impl Iterator<Item = &'a Value>) -> HashMap<&'a Value, usize> {
    let mut counts = HashMap::new();
    for value in values {
        *counts.entry(value).or_default() += 1;
    }
    counts
}
