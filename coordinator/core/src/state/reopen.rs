//! The user retries a settled run: the steps that did not pass run again.
//!
//! A step that passed keeps its result, unless it ran after a step that is retried. Retried steps continue their
//! attempt numbers, so that fencing tokens stay unique, and their retry counters are reset. Files that were deleted
//! meanwhile are rebuilt (P20).

use std::collections::BTreeSet;

use longshore_protocol::{ExecutionId, Outcome, RunId};
use strum::VariantArray as _;

use super::check::{Checked, ensure};
use super::{Approval, Charged, JournalState, Run, Stage, is_of_row};
use crate::journal::{Millis, NotPassed, Verdict, input_bytes};

impl JournalState {
    pub(super) fn retry_asked(&mut self, run: RunId, only: &[NotPassed], steps: &[ExecutionId], at: Millis) -> Checked {
        let run = self.run(run)?;
        ensure(run.outcome.is_some(), "the run is not settled")?;
        ensure(!steps.is_empty(), "no step is named")?;
        let mut reopened = BTreeSet::new();
        for execution in steps {
            let index = run.find(execution).ok_or("the run has no such execution")?;
            let step = &run.steps[index];
            ensure(step.rebuild_of.is_none() && !is_of_row(index), "it is a rebuild or belongs to a row")?;
            let passed = step.has_passed();
            ensure(!passed || run.pipeline.is_extended, "the step passed")?;
            ensure(reopened.insert(index), "the step is named twice")?;
        }
        for stays in run.users_steps().filter(|step| !reopened.contains(step)) {
            let blocks = |after: &usize| reopened.contains(after) && run.blocks(stays, *after);
            ensure(!run.graph.dependents[stays].iter().any(blocks), "a step that it waits for has not passed")?;
        }
        run.outcome = None;
        run.settled_at = None;
        run.retried_at = Some(at);
        run.timed_from = at;
        run.clock_jumps.clear();
        run.retries += 1;
        run.cancelled = false;
        run.stopped_by = None;
        run.cleanup_cancelled = false;
        run.failed_first = None;
        // Mark the images that no host had as unresolved, so that they are looked up again. They might exist by now.
        run.images.values_mut().for_each(|image| image.resolved = image.found.is_some());
        for step in &mut run.steps.listed {
            step.rebuild_failed = false;
            step.rebuilds_forgiven = step.rebuilds.len();
        }
        let behind: BTreeSet<usize> = reopened.iter().flat_map(|step| run.dependents(*step)).collect();
        for index in reopened {
            run.reopen(index, at);
            if let Some(set) = run.rows.sets.get_mut(&index) {
                set.retries_failures = only.contains(&NotPassed::Failed);
                // If one of the step's dependencies is being retried, rerun all of its rows. Otherwise rerun only the
                // rows with the requested outcomes.
                set.reopen(if behind.contains(&index) {
                    Verdict::VARIANTS.to_vec()
                } else {
                    NotPassed::verdicts(only)
                });
            }
        }
        Ok(())
    }
}

impl Run {
    /// Resets a finished step so that it runs again. INVARIANT: before a retry, all of the run's steps have finished,
    /// so none is marked as needing another step's files.
    fn reopen(&mut self, index: usize, at: Millis) {
        for dependent in self.unblocked_by(index) {
            self.steps[dependent].blockers += 1;
        }
        let step = &mut self.steps[index];
        // Discard the step's evaluated values so that they are computed again. An instance of a computed matrix keeps
        // its values, because they came from the matrix.
        if let Some(evaluated) = step.evaluated.take_if(|_| !self.graph.placeholder.contains_key(&index)) {
            self.rendered_bytes -= evaluated.rendered.bytes() + evaluated.inputs.iter().map(input_bytes).sum::<usize>();
        }
        step.files = None;
        let Some(outcome) = step.outcome.take() else { return };
        step.stage = Stage::Waiting { not_before: 0 };
        step.ready_at = at;
        step.cancelled = false;
        step.approval = Approval::NotAsked;
        step.charged = Charged::default();
        step.needs_parent = true;
        self.tally.settled -= 1;
        self.tally.failed -= u32::from(outcome.is_users_failure() && !self.planned(index).allow_failure);
        self.tally.infra -= u32::from(outcome.is_infra());
        self.tally.cancelled -= u32::from(matches!(outcome, Outcome::Cancelled { .. }));
        let Some(parent) = self.parent(index) else { return };
        self.steps[parent].children += 1;
        self.steps[parent].files_needed_by += 1;
        self.hold_ancestors(parent);
    }

    /// Marks the ancestors' files as needed again, reversing [`Run::release_ancestors`]. A step that has no snapshot
    /// needs its parent's files in case it must be rebuilt later.
    fn hold_ancestors(&mut self, step: usize) {
        let mut at = Some(step);
        while let Some(step) = at {
            let committed = self.available_files(step).is_some_and(|files| files.snapshot.is_some());
            if committed || self.needs_parents_files(step) {
                return;
            }
            self.steps[step].needs_parent = true;
            at = self.parent(step);
            if let Some(parent) = at {
                self.steps[parent].files_needed_by += 1;
            }
        }
    }
}
