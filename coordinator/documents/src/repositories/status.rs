//! Commit statuses. Each update stays in its repository's outbox until the Git host has accepted it.

use longshore_core::journal::Millis;
use longshore_core::view::{RunOutcome, RunSummary, StepView};
use longshore_protocol::http::percent_encoded;
use longshore_protocol::policy::FORK_TENANTS;
use longshore_protocol::{Outcome, RunId, StepName};
use longshore_storage::store::documents::{Collection as _, DocumentChanges, Kind, StringKeyed};
use longshore_wire::format;
use longshore_wire::repositories::labels::{self, BRANCH, COMMIT, PULL_REQUEST, STATUS, TAG};
use longshore_wire::repositories::trigger::Trigger;
use serde::{Deserialize, Serialize};

use super::tip::Tip;

/// An unsent status expires after this time, which is longer than any outage. Expiry is needed because nobody sends the
/// statuses of a removed repository.
const KEEP_MS: Millis = 90 * 24 * 60 * 60 * 1000;

/// The state of a commit status. Each Git host has its own names for these states.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CommitState {
    /// The commit is waiting for a maintainer's approval.
    Waiting,
    /// The run or the step has not finished.
    Running,
    /// The run or the step has passed.
    Passed,
    /// The run or the step has failed because of the commit.
    Failed,
    /// The run or the step has failed because of the infrastructure.
    Infra,
    /// The tests were cancelled or never started, so there is no verdict.
    Cancelled,
    /// Nothing needed to run. Git hosts count this as a pass.
    Skipped,
}

/// The commit status for one pipeline file or step.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Status {
    /// The commit's full id.
    pub commit: String,
    /// The name of the status. A later status with the same name replaces this status.
    pub context: String,
    /// How far the run is, or how it has ended.
    pub state: CommitState,
    /// A one-line description of the state.
    pub description: String,
    /// The errors of a pipeline file as plain text, for Git hosts that can show details.
    pub details: String,
    /// The path in the web UI to which the status links.
    pub page: String,
    /// Identifies the status updates that report on the same try of a run. The key changes when the run is retried.
    pub key: String,
    /// The run that the status reports on, if there is a run. Its step summaries are sent with the status.
    pub run: Option<RunId>,
    /// The step that the status reports on. `None` for the status of a whole file.
    pub step: Option<StepName>,
    /// The event that caused the status.
    #[serde(default)]
    pub origin: Origin,
}

/// The event that a status reports on.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Origin {
    /// The full name of the event's ref.
    pub reference: String,
    /// The event's [`Trigger::order`].
    pub order: u64,
    /// Whether the event is an untrusted pull request.
    pub is_stranger: bool,
    /// The base branch, if the event is a pull request.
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

    /// A readable name for the ref, such as `branch main`.
    pub fn name(&self) -> String {
        match Tip::pull_of(&self.reference) {
            Some(number) => format!("pull request #{number}"),
            None => self.reference.replacen("refs/heads/", "branch ", 1).replacen("refs/tags/", "tag ", 1),
        }
    }
}

/// A stored commit status that is waiting to be sent to the Git host.
#[derive(Serialize, Deserialize)]
pub struct DueStatus {
    /// The document's id, which determines its position in the outbox.
    pub id: String,
    /// The status to send.
    pub status: Status,
}

/// Each repository's outbox of statuses, by [`DueStatus::id`].
pub struct DueStatuses;

impl StringKeyed for DueStatuses {
    const KIND: Kind = Kind::DueStatus;
    type Value = DueStatus;
}

impl Status {
    /// The maximum number of steps per run that get their own commit status. The steps written in a pipeline file never
    /// exceed this limit, but a matrix that is computed at run time can. In that case, only the first instances of the
    /// matrix get statuses.
    pub const STEPS_MAX: usize = 200;

    /// The status of a whole run, or `None` if the run reports no status. `outcome` is passed separately because the
    /// summary may already show a later state.
    pub fn of_run(run: &RunSummary, outcome: Option<RunOutcome>, steps: &[StepView]) -> Option<Self> {
        let took = run.took_ms().map_or_default(|ms| format!(" in {}", format::duration(ms)));
        let failed = steps.iter().find(|step| step.fails_its_run());
        let asking = steps.iter().find(|step| step.awaits_approval.is_some());
        let (state, description) = match outcome {
            None => match asking {
                Some(step) => (CommitState::Running, format!("Waits for an approval: {}", step.step.base())),
                None => (CommitState::Running, "Running".to_owned()),
            },
            Some(RunOutcome::Passed) => (CommitState::Passed, format!("Passed{took}")),
            Some(RunOutcome::Failed) => match failed {
                Some(step) => (CommitState::Failed, format!("Failed{took}: {}", step.step)),
                None => (CommitState::Failed, format!("Failed{took}")),
            },
            Some(RunOutcome::TimedOut) => (CommitState::Failed, "Timed out".to_owned()),
            Some(RunOutcome::Infra) => (CommitState::Infra, INFRA.to_owned()),
            Some(RunOutcome::Cancelled) => (CommitState::Cancelled, "Cancelled".to_owned()),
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

    /// Builds the commit status of one step. A step that was skipped after an earlier failure (`follows_failure`) is
    /// reported as cancelled, because Git hosts count a skipped step as passed. This also applies if the step's own
    /// condition skipped it because of the failure.
    pub fn of_step(
        run: &RunSummary,
        step: &StepView,
        outcome: Option<&Outcome>,
        follows_failure: bool,
    ) -> Option<Self> {
        let (state, description) = match outcome {
            None => (CommitState::Running, "Pending".to_owned()),
            Some(Outcome::Passed) => (CommitState::Passed, "Passed".to_owned()),
            Some(outcome) if step.failure_allowed => {
                (CommitState::Passed, format!("Ended as {}, which is allowed", outcome.word()))
            }
            Some(Outcome::Failed { exit }) => (CommitState::Failed, format!("Failed with exit code {exit}")),
            Some(Outcome::Signaled { signal }) => (CommitState::Failed, format!("Ended by signal {signal}")),
            Some(Outcome::TimedOut) => (CommitState::Failed, "Timed out".to_owned()),
            Some(Outcome::OomKilled) => (CommitState::Failed, "Out of memory".to_owned()),
            Some(Outcome::Error { reason }) => (CommitState::Failed, format!("Error: {reason}")),
            Some(Outcome::Cancelled { by }) => (CommitState::Cancelled, format!("Cancelled by {by}")),
            Some(Outcome::Skipped { because }) => {
                let state = if follows_failure { CommitState::Cancelled } else { CommitState::Skipped };
                (state, format!("Skipped because of {because}"))
            }
            Some(Outcome::Infra { .. }) => (CommitState::Infra, INFRA.to_owned()),
        };
        let of_run = Self::of_run(run, None, &[])?;
        let page = format!("{}/steps/{}", of_run.page, percent_encoded(step.step.as_str()));
        Some(Self { state, description, page, ..of_run.for_step(&step.step) })
    }

    /// Turns the status of a pipeline file into the same status for one of the file's steps.
    #[must_use]
    pub fn for_step(self, step: &StepName) -> Self {
        Self { context: format!("{} / {step}", self.context), step: Some(step.clone()), ..self }
    }

    /// The status of a pipeline file that has no run, or no run yet. The first line of `text` becomes the description.
    pub fn of_file(repository: &str, trigger: &Trigger, file: &str, state: CommitState, text: &str) -> Self {
        Self {
            commit: trigger.commit.clone(),
            context: trigger.context(file),
            state,
            description: text.lines().next().unwrap_or_default().to_owned(),
            details: if state == CommitState::Failed { text.to_owned() } else { String::new() },
            page: format!("/repositories/{repository}/events/{}", trigger.id),
            key: format!("{}/0", trigger.run_of(repository, file)),
            run: None,
            step: None,
            origin: Origin::of_trigger(trigger),
        }
    }

    /// Queues this status for sending. It is the `n`-th status caused by the journal entry `seq`.
    pub fn queue_for_entry(self, repository: &str, seq: u64, n: usize, now: Millis) -> DocumentChanges {
        self.queue(format!("{repository}/r{seq:016x}{now:016x}{n:04x}"), now)
    }

    /// Queues this status for sending. It is the `n`-th status caused by a repository event. Statuses of events are
    /// sent before statuses of runs, because "waiting for approval" must arrive before the status of the approved run.
    pub fn queue_for_event(self, repository: &str, order: u64, n: usize, now: Millis) -> DocumentChanges {
        self.queue(format!("{repository}/f{order:016x}{n:04x}"), now)
    }

    fn queue(self, id: String, now: Millis) -> DocumentChanges {
        let due = DueStatus { id, status: self };
        DueStatuses::put(&due.id, &due, Some(now + KEEP_MS))
    }
}

const INFRA: &str = "Not a fault of this commit: the fleet could not run it. Retry it";
