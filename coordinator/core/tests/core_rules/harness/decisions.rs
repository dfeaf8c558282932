//! Helpers that turn the core's decisions into values that are easy to compare in tests.

use longshore_core::Decision;
use longshore_core::journal::{Effect, Entry, JobQueue};
use longshore_protocol::control::Control;
use longshore_protocol::event::AttemptId;
use longshore_protocol::job::Job;
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::{ExecutionId, Outcome};

/// An empty list, for comparing with a list of journal entry types or step names.
pub(crate) const NOTHING: [&str; 0] = [];

pub(crate) trait ReadDecision {
    /// The dispatched jobs, each with its queue.
    fn jobs(&self) -> Vec<(JobQueue, Job)>;

    /// The commands, each with the worker that it is for.
    fn commands(&self) -> Vec<(String, Control)>;

    /// The `type` of each journal entry.
    fn entry_types(&self) -> Vec<&'static str>;

    /// The steps and rebuilds that are settled, each with its outcome.
    fn settled(&self) -> Vec<(ExecutionId, Outcome)>;

    /// Whether there is a journal entry of this `type`.
    fn has(&self, entry_type: &str) -> bool {
        self.entry_types().contains(&entry_type)
    }

    fn first_job(&self) -> Job {
        self.jobs().into_iter().next().expect("a job is dispatched").1
    }

    /// The queues of the dispatched jobs.
    fn queues(&self) -> Vec<JobQueue> {
        self.jobs().into_iter().map(|(queue, _)| queue).collect()
    }

    /// The dispatched attempts.
    fn dispatched(&self) -> Vec<AttemptId> {
        let jobs = self.jobs().into_iter().map(|(_, job)| job);
        jobs.map(|job| AttemptId { run: job.run, execution: job.execution, attempt: job.attempt }).collect()
    }

    /// The attempts whose parked containers are to be removed, each with its worker.
    fn released(&self) -> Vec<(String, AttemptId)> {
        let released = |(worker, control)| match control {
            Control::Release { claim } => Some((worker, claim)),
            _ => None,
        };
        self.commands().into_iter().filter_map(released).collect()
    }
}

impl ReadDecision for Decision {
    fn jobs(&self) -> Vec<(JobQueue, Job)> {
        let job = |effect: &Effect| match effect {
            Effect::Dispatch { queue, job } => Some((queue.clone(), (**job).clone())),
            Effect::Tell { .. } => None,
        };
        self.effects.iter().filter_map(job).collect()
    }

    fn commands(&self) -> Vec<(String, Control)> {
        let command = |effect: &Effect| match effect {
            Effect::Tell { worker, control, .. } => Some((worker.to_string(), control.clone())),
            Effect::Dispatch { .. } => None,
        };
        self.effects.iter().filter_map(command).collect()
    }

    fn entry_types(&self) -> Vec<&'static str> {
        self.entries.iter().map(Entry::word).collect()
    }

    fn settled(&self) -> Vec<(ExecutionId, Outcome)> {
        let settled = |entry: &Entry| match entry {
            Entry::Settled { execution, outcome, .. } => Some((*execution, outcome.clone())),
            _ => None,
        };
        self.entries.iter().filter_map(settled).collect()
    }
}

/// A command to a worker, as [`ReadDecision::commands`] returns it.
pub(crate) fn to(worker: &str, control: Control) -> (String, Control) {
    (worker.to_owned(), control)
}

pub(crate) fn abandon(worker: &str, claim: &AttemptId) -> (String, Control) {
    to(worker, Control::Abandon { claim: claim.clone() })
}

pub(crate) fn cancel(worker: &str, claim: &AttemptId, by: CancelledBy) -> (String, Control) {
    to(worker, Control::Cancel { claim: claim.clone(), by, at_once: false })
}

/// The command that cancels an attempt without collecting its outputs.
pub(crate) fn cancel_at_once(worker: &str, claim: &AttemptId) -> (String, Control) {
    to(worker, Control::Cancel { claim: claim.clone(), by: CancelledBy::User, at_once: true })
}
