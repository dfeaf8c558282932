//! The checks that every end-to-end test ends with. Each run must have settled once, each data row must have one
//! result, and no log line may be missing. No process or container may be left, except that a worker keeps the stopped
//! containers of failed steps until it exits.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::time::Duration;

use longshore_core::view::{AttemptView, RunView, StepPhase, StepView};
use longshore_protocol::http::percent_encoded;
use longshore_protocol::{Outcome, RunId, WorkerId};

use crate::engine::{belongs_to_worker, containers, running_containers};
use crate::fleet::Fleet;
use crate::host::no_process_left;
use crate::run::all_attempts;
use crate::wait::poll;

/// How many journal entries there are of each type and execution.
type EntryCounts = BTreeMap<(String, String), u32>;

/// A pseudo entry type, under which each step named in a `retry_asked` entry is counted.
const STEP_RETRIED: &str = "step_retried";

/// A pseudo entry type, which counts the `evaluated` entries that add the instances of a computed matrix.
const EXPANDED: &str = "expanded";

impl Fleet {
    /// Checks the promises of `docs/internals/architecture.md` on every run that was submitted, stops the workers, and checks
    /// that they leave nothing behind. A worker that does not run is considered gone for good: this removes its
    /// containers.
    pub async fn check_and_stop(mut self) {
        let runs = self.runs();
        for run in &runs {
            self.check_run(*run).await;
        }
        let mut gone: Vec<WorkerId> = self.worker_views().await.into_iter().map(|view| view.worker).collect();
        let names: Vec<String> = self.workers.keys().cloned().collect();
        let (running, killed): (Vec<_>, Vec<_>) =
            names.into_iter().partition(|name| self.workers[name].process.is_some());
        if killed.is_empty() {
            no_process_left(&runs).await;
        }
        for name in &running {
            let id = self.worker_id(name).await;
            gone.retain(|other| *other != id);
            self.stop_and_check_worker(name, &id).await;
        }
        for name in &killed {
            for id in &gone {
                self.remove_containers_of(name, id);
            }
        }
    }

    /// Checks one run that has settled and whose logs are closed.
    pub async fn check_run(&self, run: RunId) {
        let view: RunView = self.get(&format!("/v1/runs/{run}")).await;
        assert!(view.summary.outcome.is_some(), "{run} is not settled");
        settled_once(&self.entry_counts(&run.to_string()).await, &view);
        self.no_line_missing(&self.with_rows(view).await).await;
    }

    /// Adds the rows that have begun to a run's steps. Checks that each row of a settled step has exactly one result.
    async fn with_rows(&self, mut view: RunView) -> RunView {
        let run = view.summary.run;
        let mut begun = Vec::new();
        for (step, total) in view.steps.iter().filter_map(|step| Some((step, step.rows.as_ref()?.total?))) {
            let records = self.run(run).results(step.step.as_str()).await;
            let names: BTreeSet<_> = records.iter().filter_map(|record| record["name"].as_str()).collect();
            if step.outcome.is_some() {
                assert_eq!((records.len() as u64, names.len() as u64), (total, total), "results of {}", step.step);
            }
            for record in records.iter().filter(|record| record["attempts"] != 0) {
                let name = percent_encoded(record["name"].as_str().expect("a name"));
                begun.push(self.get::<StepView>(&format!("/v1/runs/{run}/steps/{name}")).await);
            }
        }
        view.steps.extend(begun);
        view
    }

    async fn stop_and_check_worker(&mut self, name: &str, id: &WorkerId) {
        self.no_container_left(name, id).await;
        let output = self.terminate_worker(name).await;
        let left = containers(self.engine_of(name), &format!("longshore.{id}."));
        assert!(left.is_empty(), "{name} was terminated and left {left:?}:\n{}", output.join("\n"));
    }

    /// Checks that the store has every output byte that an attempt's worker counted, unless the log itself says that
    /// some are missing.
    async fn no_line_missing(&self, view: &RunView) {
        let steps = view.steps.iter().map(|step| (&step.step, &step.attempts));
        let rebuilds = view.steps.iter().flat_map(|step| &step.rebuilds);
        for (name, attempts) in steps.chain(rebuilds.map(|rebuild| (&rebuild.name, &rebuild.attempts))) {
            for attempt in attempts {
                assert!(attempt.log_closed, "the log of {name}, attempt {}, is not closed", attempt.attempt);
                let Some(output) = attempt.output else { continue };
                let stored = self.log_bytes(view.summary.run, name.as_str(), attempt.attempt).await;
                assert_eq!(stored, output.total(), "bytes of {name}, attempt {}", attempt.attempt);
            }
        }
    }

    /// Checks that a worker has no [`containers_left`](Self::containers_left).
    pub async fn no_container_left(&self, name: &str, worker: &WorkerId) {
        let left = self.containers_left(name, worker).await;
        assert!(left.is_empty(), "containers left by {name}: {left:?}");
    }

    /// The containers that a worker should not have once all runs have settled. It may keep only the containers that
    /// hold its network namespaces, the stopped containers of failed steps (P31), and the spares that it reports.
    /// Workers remove containers in the background, so this waits for the removals.
    pub async fn containers_left(&self, name: &str, worker: &WorkerId) -> Vec<String> {
        let engine = self.engine_of(name);
        let prefix = format!("longshore.{worker}.");
        let failed = self.containers_of_failed_steps(&prefix).await;
        let left = || {
            let mut left = containers(engine, &prefix);
            let running = running_containers(engine, &prefix);
            left.retain(|name| !belongs_to_worker(name) && (running.contains(name) || !failed.contains(name)));
            left
        };
        let is_clean = || async {
            let count = left().len();
            count == 0 || count == self.spares_of(worker).await
        };
        // Do not look again after a success: a worker may have just created a short-lived helper container.
        if poll(Duration::from_millis(100), is_clean).await { Vec::new() } else { left() }
    }

    /// How many containers a worker has started in advance for sandboxes, by its last heartbeat.
    async fn spares_of(&self, worker: &WorkerId) -> usize {
        let view = self.worker_views().await.into_iter().find(|view| view.worker == *worker);
        view.and_then(|view| view.spares).map_or(0, NonZeroUsize::get)
    }

    async fn containers_of_failed_steps(&self, prefix: &str) -> BTreeSet<String> {
        let mut failed = BTreeSet::new();
        let has_failed = |attempt: &&AttemptView| attempt.outcome.as_ref().is_some_and(Outcome::is_users_failure);
        for run in self.runs() {
            let view = self.with_rows(self.get(&format!("/v1/runs/{run}")).await).await;
            failed.extend(all_attempts(&view).filter(has_failed).filter_map(|attempt| attempt.container.clone()));
            for step in view.steps.iter().filter(|step| step.attempts.iter().any(|attempt| has_failed(&attempt))) {
                // A failing step may also have failed on a worker whose lease had expired. That attempt's outcome is
                // `infra`.
                let is_lost = |attempt: &AttemptView| matches!(attempt.outcome, Some(Outcome::Infra { .. }));
                for attempt in step.attempts.iter().filter(|attempt| has_failed(attempt) || is_lost(attempt)) {
                    // An attempt whose command could not start reports no container, although a container was created
                    // for it.
                    failed.insert(format!("{prefix}{}.{}", step.execution.to_hex(), attempt.attempt));
                }
            }
        }
        failed
    }

    async fn entry_counts(&self, run: &str) -> EntryCounts {
        let mut counts = BTreeMap::new();
        for entry in self.journal_entries(run).await {
            let text = |key: &str| entry[key].as_str().unwrap_or_default().to_owned();
            *counts.entry((text("type"), text("execution"))).or_default() += 1;
            if entry["evaluation"]["runs"]["instances"].is_array() {
                *counts.entry((EXPANDED.to_owned(), text("execution"))).or_default() += 1;
            }
            for step in entry["steps"].as_array().into_iter().flatten().filter(|_| entry["type"] == "retry_asked") {
                let execution = step.as_str().unwrap_or_default().to_owned();
                *counts.entry((STEP_RETRIED.to_owned(), execution)).or_default() += 1;
            }
        }
        counts
    }
}

/// Checks promise 1 in the journal and in the API: a run and a step settle once, and once more for each `retry` of a
/// user.
fn settled_once(journal: &EntryCounts, view: &RunView) {
    let count = |kind: &str, execution: &str| journal.get(&(kind.to_owned(), execution.to_owned())).copied();
    assert_eq!(count("run_settled", ""), Some(1 + view.summary.retries), "{journal:?}");
    for step in &view.steps {
        let execution = step.execution.to_string();
        let retries = count(STEP_RETRIED, &execution).unwrap_or(0);
        assert_eq!(count("settled", &execution), Some(1 + retries), "{}: {journal:?}", step.step);
        assert_eq!(step.phase, StepPhase::Settled, "{}", step.step);
        if count(EXPANDED, &execution).is_some() || step.rows.is_some() {
            assert!(step.attempts.is_empty(), "{} only stands for its instances or rows, but ran", step.step);
        } else if step.outcome == Some(Outcome::Passed) {
            // Promise 2: a step that passed has an attempt whose worker reported that it passed.
            let reported = step.attempts.last().and_then(|attempt| attempt.outcome.clone());
            assert_eq!(reported, Some(Outcome::Passed), "{}", step.step);
        }
    }
}
