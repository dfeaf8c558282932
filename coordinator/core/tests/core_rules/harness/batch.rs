//! Runs whole pipelines on one worker, whose results a test chooses.

use std::cell::RefCell;
use std::collections::VecDeque;

use longshore_core::Decision;
use longshore_core::view::RowView;
use longshore_protocol::control::Control;
use longshore_protocol::job::Job;
use longshore_protocol::{Outcome, RunId, SnapshotId};

use super::{ReadDecision, TestCore, image, outputs};

/// A core, and a worker that runs its jobs in order.
pub(crate) struct Batch {
    pub(crate) core: TestCore,
    pub(crate) jobs: VecDeque<Job>,
    pub(crate) ran: Vec<Job>,
    pub(crate) removed: Vec<SnapshotId>,
}

impl Batch {
    pub(crate) fn new() -> Self {
        let mut core = TestCore::new();
        core.join_newest("a", 2);
        Self::of(core)
    }

    /// The core must have the worker `a`.
    pub(crate) fn of(core: TestCore) -> Self {
        Self { core, jobs: VecDeque::new(), ran: Vec::new(), removed: Vec::new() }
    }

    pub(crate) fn does(&mut self, what: impl FnOnce(&mut TestCore) -> Decision) {
        let decision = what(&mut self.core);
        self.follow(&decision);
    }

    pub(crate) fn follow(&mut self, decision: &Decision) {
        self.jobs.extend(decision.jobs().into_iter().map(|(_, job)| job));
        for (_, command) in decision.commands() {
            match command {
                Control::RemoveSnapshot { snapshot } => self.removed.push(snapshot),
                Control::Resolve { run, .. } => self.does(|core| core.resolve("a", run, Some(image()))),
                _ => {}
            }
        }
    }

    pub(crate) fn submit(&mut self, steps: &str) -> RunId {
        let (run, submitted) = self.core.submit_file(&format!("steps:\n{steps}"));
        self.follow(&submitted);
        run
    }

    pub(crate) fn step(&mut self, outcome: impl Fn(&Job) -> Outcome) {
        let Some(job) = self.jobs.pop_front() else { return self.does(TestCore::wake) };
        let execution = job.execution.to_string();
        let values = [("by", job.step.as_str()), ("execution", &execution)];
        self.does(|core| core.hand_out(&job, outcome(&job), outputs("out", &values)));
        self.ran.push(job);
    }

    /// Like `finish`, but each job's outcome also depends on how many jobs of that name have run before.
    pub(crate) fn finish_by_turn(&mut self, run: RunId, outcome: impl Fn(&str, usize) -> Outcome) -> Vec<String> {
        let seen = RefCell::new(Vec::new());
        self.finish(run, |job| {
            let turn = seen.borrow().iter().filter(|name| **name == job.step).count();
            seen.borrow_mut().push(job.step.clone());
            outcome(job.step.as_str(), turn)
        })
    }

    /// Returns the names of the jobs that ran.
    pub(crate) fn finish(&mut self, run: RunId, outcome: impl Fn(&Job) -> Outcome) -> Vec<String> {
        self.ran.clear();
        while self.core.run_outcome(run).is_none() {
            self.step(&outcome);
        }
        self.ran.iter().map(|job| job.step.to_string()).collect()
    }

    pub(crate) fn results(&self, run: RunId, step: &str) -> Vec<&RowView> {
        let all = self.core.rows.results.iter();
        all.filter(|((of, name, _), _)| *of == run && name.as_str() == step).map(|(_, view)| view).collect()
    }

    /// The first letter of each row's verdict. The step's counts must agree.
    pub(crate) fn verdicts(&self, run: RunId, step: &str) -> String {
        let verdicts: Vec<_> = self.results(run, step).iter().map(|view| view.verdict.unwrap()).collect();
        let counts = self.core.view(run, step).rows.unwrap().counts;
        assert_eq!(counts.results(), verdicts.len() as u64);
        for (verdict, count) in counts.verdicts {
            assert_eq!(verdicts.iter().filter(|it| **it == verdict).count() as u64, count, "{verdict:?}");
        }
        verdicts.iter().map(|verdict| &verdict.word()[..1]).collect()
    }
}

/// Returns a function that gives the named jobs the listed outcomes, and lets all other jobs pass.
pub(crate) fn ending<const N: usize>(ends: [(&'static str, Outcome); N]) -> impl Fn(&Job) -> Outcome {
    move |job| ends.iter().find(|(name, _)| job.step.as_str() == *name).map_or(Outcome::Passed, |(_, end)| end.clone())
}
