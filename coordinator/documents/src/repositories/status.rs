//! What a commit is to show. Each change is a document in its repository's outbox until the forge has it.

use longshore_core::journal::Millis;
use longshore_core::view::{RunOutcome, RunSummary, StepView};
use longshore_protocol::http::percent_encoded;
use longshore_protocol::policy::FORK_TENANTS;
use longshore_protocol::{Outcome, RunId, StepName};
use longshore_storage::store::documents::{Document, DocumentChanges, Kind};
use longshore_wire::format;
use longshore_wire::repositories::labels::{self, BRANCH, COMMIT, PULL_REQUEST, STATUS, TAG};
use longshore_wire::repositories::trigger::Trigger;
use serde::{Deserialize, Serialize};

use super::tip::Tip;

/// Longer than any outage. The runs of a repository that was removed leave some that nobody sends.
const KEEP_MS: Millis = 90 * 24 * 60 * 60 * 1000;

/// Each forge has its own words for these.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// For an approval.
    Waiting,
    /// The run or the step is not settled.
    Running,
    /// The run or the step has passed.
    Passed,
    /// The commit's fault.
    Failed,
    /// The fleet's fault.
    Infra,
    /// Nothing has tested the commit to the end.
    Cancelled,
    /// Nothing needed to run. Forges count this as a pass.
    Skipped,
}

/// What a commit is to show for one file or step.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Status {
    /// The commit's whole id.
    pub commit: String,
    /// A later status with the same name replaces it.
    pub context: String,
    /// How far the run is, or how it has ended.
    pub state: State,
    /// One line.
    pub description: String,
    /// Plain text for a forge that shows more: the errors of a file.
    pub details: String,
    /// The path of its page.
    pub page: String,
    /// The same for all statuses of one try at one run or step.
    pub key: String,
    /// Whose summaries belong to it.
    pub run: Option<RunId>,
    pub step: Option<StepName>,
    #[serde(default)]
    pub origin: Origin,
}

/// The event that a status reports on.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Origin {
    /// The whole name of its ref.
    pub reference: String,
    /// Its [`Trigger::order`].
    pub order: u64,
    pub is_stranger: bool,
    /// The branch that its pull request is for.
    pub base: Option<String>,
}

impl Origin {
    fn of_run(run: &RunSummary) -> Option<Self> {
        let pull = run.labels.get(PULL_REQUEST).and_then(|number| number.parse().ok()).map(Tip::of_pull);
        let tag = run.labels.get(TAG).map(|tag| format!("refs/tags/{tag}"));
        let branch = run.labels.get(BRANCH).map(|branch| format!("refs/heads/{branch}"));
        let base = run.labels.get(labels::BASE).cloned();
        let is_stranger = run.tenant.starts_with(FORK_TENANTS);
        Some(Self { reference: pull.or(tag).or(branch)?, order: labels::order_of(run), is_stranger, base })
    }

    fn of_trigger(trigger: &Trigger) -> Self {
        let pull = trigger.pull.as_ref().map(|pull| Tip::of_pull(pull.number));
        let reference = pull.unwrap_or_else(|| trigger.reference.clone());
        let base = trigger.pull.as_ref().map(|pull| pull.base.clone());
        Self { reference, base, order: trigger.order, is_stranger: trigger.is_fork() }
    }

    /// The ref, for people.
    pub fn name(&self) -> String {
        match Tip::pull_of(&self.reference) {
            Some(number) => format!("pull request #{number}"),
            None => self.reference.replacen("refs/heads/", "branch ", 1).replacen("refs/tags/", "tag ", 1),
        }
    }
}

/// The document of a status in the outbox.
#[derive(Serialize, Deserialize)]
pub struct DueStatus {
    pub id: String,
    pub status: Status,
}

impl Status {
    /// The steps of a file are within this. Of the instances of computed matrices, the first ones have statuses.
    pub const STEPS_MAX: usize = 200;

    /// `None` for a run that has none. `outcome` is that of the moment, which the summary may be ahead of.
    pub fn of_run(run: &RunSummary, outcome: Option<RunOutcome>, steps: &[StepView]) -> Option<Self> {
        let took = run.took_ms().map(|ms| format!(" in {}", format::duration(ms))).unwrap_or_default();
        let failed = steps.iter().find(|step| step.fails_its_run());
        let asking = steps.iter().find(|step| step.awaits_approval.is_some());
        let (state, description) = match outcome {
            None => match asking {
                Some(step) => (State::Running, format!("Waits for an approval: {}", step.step.base())),
                None => (State::Running, "Running".to_owned()),
            },
            Some(RunOutcome::Passed) => (State::Passed, format!("Passed{took}")),
            Some(RunOutcome::Failed) => match failed {
                Some(step) => (State::Failed, format!("Failed{took}: {}", step.step)),
                None => (State::Failed, format!("Failed{took}")),
            },
            Some(RunOutcome::TimedOut) => (State::Failed, "Timed out".to_owned()),
            Some(RunOutcome::Infra) => (State::Infra, INFRA.to_owned()),
            Some(RunOutcome::Cancelled) => (State::Cancelled, "Cancelled".to_owned()),
        };
        Some(Self {
            commit: run.labels.get(COMMIT)?.clone(),
            context: run.labels.get(STATUS)?.clone(),
            state,
            description,
            details: String::new(),
            page: format!("/runs/{}", run.run),
            key: format!("{}/{}", run.run, run.retries),
            run: Some(run.run),
            step: None,
            origin: Origin::of_run(run)?,
        })
    }

    /// The status of one step. A forge counts a skipped step as passed, so one that `follows_failure` is reported as
    /// cancelled, even if it was its own condition that asked about the failure.
    pub fn of_step(
        run: &RunSummary,
        step: &StepView,
        outcome: Option<&Outcome>,
        follows_failure: bool,
    ) -> Option<Self> {
        let (state, description) = match outcome {
            None => (State::Running, "Pending".to_owned()),
            Some(Outcome::Passed) => (State::Passed, "Passed".to_owned()),
            Some(outcome) if step.failure_allowed => {
                (State::Passed, format!("Ended as {}, which is allowed", outcome.word()))
            }
            Some(Outcome::Failed { exit }) => (State::Failed, format!("Failed with exit code {exit}")),
            Some(Outcome::Signaled { signal }) => (State::Failed, format!("Ended by signal {signal}")),
            Some(Outcome::TimedOut) => (State::Failed, "Timed out".to_owned()),
            Some(Outcome::OomKilled) => (State::Failed, "Out of memory".to_owned()),
            Some(Outcome::Error { reason }) => (State::Failed, format!("Error: {reason}")),
            Some(Outcome::Cancelled { by }) => (State::Cancelled, format!("Cancelled by {by}")),
            Some(Outcome::Skipped { because }) => {
                let state = if follows_failure { State::Cancelled } else { State::Skipped };
                (state, format!("Skipped because of {because}"))
            }
            Some(Outcome::Infra { .. }) => (State::Infra, INFRA.to_owned()),
        };
        let of_run = Self::of_run(run, None, &[])?;
        let page = format!("{}/steps/{}", of_run.page, percent_encoded(step.step.as_str()));
        Some(Self { state, description, page, ..of_run.for_step(&step.step) })
    }

    /// This status of a file, under the name of one of its steps.
    pub fn for_step(self, step: &StepName) -> Self {
        Self { context: format!("{} / {step}", self.context), step: Some(step.clone()), ..self }
    }

    /// For a file that has no run, or not yet. The first line of `text` is its description.
    pub fn of_file(repository: &str, trigger: &Trigger, file: &str, state: State, text: &str) -> Self {
        Self {
            commit: trigger.commit.clone(),
            context: trigger.context(file),
            state,
            description: text.lines().next().unwrap_or_default().to_owned(),
            details: if state == State::Failed { text.to_owned() } else { String::new() },
            page: format!("/repositories/{repository}/events/{}", trigger.id),
            key: format!("{}/0", trigger.run_of(repository, file)),
            run: None,
            step: None,
            origin: Origin::of_trigger(trigger),
        }
    }

    /// Queues the `n`-th status that follows from the journal's entry `seq`.
    pub fn queue_for_entry(self, repository: &str, (seq, n): (u64, usize), now: Millis) -> DocumentChanges {
        self.queue(format!("{repository}/r{seq:016x}{now:016x}{n:04x}"), now)
    }

    /// Queues the `n`-th status that follows from a decision about an event. These are sent before the statuses of runs:
    /// an event's wait for an approval comes before its run.
    pub fn queue_for_event(self, repository: &str, order: u64, n: usize, now: Millis) -> DocumentChanges {
        self.queue(format!("{repository}/f{order:016x}{n:04x}"), now)
    }

    fn queue(self, id: String, now: Millis) -> DocumentChanges {
        let document = Document::of(&DueStatus { id: id.clone(), status: self }, Some(now + KEEP_MS));
        [((Kind::DueStatus, id), Some(document))].into()
    }
}

const INFRA: &str = "Not a fault of this commit: the fleet could not run it. Retry it";
