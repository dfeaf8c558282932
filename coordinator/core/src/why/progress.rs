//! Tracks the progress of a run's steps and rebuilds, where it matters to the step that `longshore why` is explaining.

use std::collections::{BTreeMap, BTreeSet};

use longshore_protocol::{ExecutionId, Outcome, StepName};

use crate::journal::Entry;
use crate::view::StepPhase;

/// Tracks the progress of a run's steps, to show what the step being explained is waiting for. Processing an entry
/// takes the same time even if the step waits for ten thousand others.
#[derive(Debug, Default)]
pub(super) struct RunProgress<'a> {
    /// The progress of each step. A step has no entry until something has happened to it.
    steps: BTreeMap<ExecutionId, Progress<'a>>,
    /// For each rebuild, the step whose files it rebuilds, and its number among that step's rebuilds.
    rebuilds: BTreeMap<ExecutionId, (ExecutionId, u32)>,
    /// The dependencies of the step being explained, in the order in which that step lists them.
    needed: Vec<ExecutionId>,
    names: BTreeMap<ExecutionId, &'a StepName>,
    /// The steps in `needed` that have not passed.
    missing: BTreeSet<ExecutionId>,
}

/// The progress of a step or rebuild.
#[derive(Clone, Debug)]
pub(super) struct Progress<'a> {
    pub(super) phase: StepPhase,
    pub(super) outcome: Option<&'a Outcome>,
}

impl<'a> RunProgress<'a> {
    /// Creates the state at the start of a run. `waits_for` lists the dependencies of the step being explained.
    pub(super) fn new(waits_for: impl IntoIterator<Item = (ExecutionId, &'a StepName)>) -> Self {
        let mut progress = Self::default();
        progress.wait_for(waits_for);
        progress
    }

    /// Adds steps that this step waits for from now on.
    pub(super) fn wait_for(&mut self, steps: impl IntoIterator<Item = (ExecutionId, &'a StepName)>) {
        for (execution, name) in steps {
            self.needed.push(execution);
            self.names.insert(execution, name);
            self.missing.insert(execution);
        }
    }

    /// Updates the progress from one journal entry.
    pub(super) fn follow(&mut self, entry: &'a Entry) {
        let (execution, phase) = match entry {
            Entry::Dispatched { execution, .. } => (execution, StepPhase::Queued),
            Entry::Accepted { execution, .. } => (execution, StepPhase::Preparing),
            Entry::Started { execution, .. }
            | Entry::Followed { execution, .. }
            | Entry::RowOpened { execution, .. }
            | Entry::RowClosed { execution, .. } => (execution, StepPhase::Running),
            Entry::Ended { execution, .. } | Entry::Reused { execution, .. } => (execution, StepPhase::Waiting),
            Entry::Settled { execution, outcome, .. } => {
                self.steps.insert(*execution, Progress { phase: StepPhase::Settled, outcome: Some(outcome) });
                if outcome.is_passed() {
                    self.missing.remove(execution);
                }
                return;
            }
            Entry::RetryAsked { steps, .. } => {
                for step in steps {
                    self.steps.remove(step);
                }
                return;
            }
            Entry::RebuildStarted { execution, rebuild, .. } => {
                let number = u32::try_from(self.rebuilds_of(*execution).count() + 1).unwrap_or(u32::MAX);
                self.rebuilds.insert(*rebuild, (*execution, number));
                return;
            }
            _ => return,
        };
        // P26: ignore the entry if the step already has its final outcome. An attempt can outlive its step if other
        // steps are waiting to reuse its result.
        if !self.is_settled(*execution) {
            self.steps.entry(*execution).or_insert_with(Progress::none).phase = phase;
        }
    }

    pub(super) fn of(&self, execution: ExecutionId) -> Progress<'a> {
        self.steps.get(&execution).cloned().unwrap_or_else(Progress::none)
    }

    pub(super) fn is_settled(&self, execution: ExecutionId) -> bool {
        self.of(execution).phase == StepPhase::Settled
    }

    /// The dependencies that have not finished yet. Failed dependencies are left out too: if the step needed them to
    /// pass, it would no longer be waiting.
    pub(super) fn missing(&self) -> impl Iterator<Item = (&'a StepName, Progress<'a>)> {
        let missing = self.needed.iter().filter(|execution| !self.is_settled(**execution));
        missing.map(|execution| (self.names[execution], self.of(*execution)))
    }

    /// Whether all needed steps have passed.
    pub(super) fn all_passed(&self) -> bool {
        self.missing.is_empty()
    }

    /// The name of a needed step.
    pub(super) fn name_of_needed(&self, execution: ExecutionId) -> Option<&'a StepName> {
        self.names.get(&execution).copied()
    }

    /// If `execution` is a rebuild of lost files, returns the original step and the rebuild's number.
    pub(super) fn rebuild(&self, execution: ExecutionId) -> Option<(ExecutionId, u32)> {
        self.rebuilds.get(&execution).copied()
    }

    pub(super) fn rebuilds_of(&self, execution: ExecutionId) -> impl Iterator<Item = ExecutionId> {
        self.rebuilds.iter().filter(move |(_, (of, _))| *of == execution).map(|(rebuild, _)| *rebuild)
    }
}

impl Progress<'_> {
    fn none() -> Self {
        Self { phase: StepPhase::Waiting, outcome: None }
    }
}
