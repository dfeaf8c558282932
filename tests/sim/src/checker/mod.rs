//! The checks after a schedule. They use only the plan and the contents of the store, never the memory of a process.

mod files;
mod images;
mod journal;
mod logs;
mod rows;
mod sandboxes;
mod sharing;
mod steps;

use std::collections::BTreeMap;

use longshore_core::journal::{End, LogGap, ResolvedImage};
use longshore_core::{Core, CoreConfig};
use longshore_protocol::event::AttemptResult;
use longshore_protocol::{Attempt, ExecutionId, Outcome, RunId, WorkerId};

use self::files::Lineage;
pub use self::files::may_stay;
use self::images::Pins;
use self::sharing::Sharing;
use crate::plan::{Files, LEASE_TICKS, Plan, RunPlan, StepPlan};
use crate::store::Tables;
use crate::world::World;

/// Checks the store after a schedule. Reports broken rules and promises to the world, and counts what the fleet did.
pub fn check(plan: &Plan, tables: &Tables, world: &World) {
    let steps = plan.runs.iter().flat_map(|run| run.steps.iter().map(move |step| (run.execution(step), (run, step))));
    let mut checker = Checker {
        plan,
        tables,
        world,
        steps: steps.collect(),
        attempts: BTreeMap::new(),
        settled: BTreeMap::new(),
        images: BTreeMap::new(),
        pins: Pins::default(),
        lineage: Lineage::new(tables, world),
        sharing: Sharing::default(),
    };
    if let [run @ RunPlan { rows: Some(rows), .. }] = &plan.runs[..] {
        checker.check_rows(run, rows);
    } else if !plan.agents.is_empty() {
        checker.check_sandboxes();
    } else {
        checker.check_journal();
        checker.check_shown();
        checker.check_logs();
    }
    checker.check_replay();
}

type Key = (ExecutionId, Attempt);

struct Checker<'a> {
    plan: &'a Plan,
    tables: &'a Tables,
    world: &'a World,
    /// What each execution runs, rebuilds included.
    steps: BTreeMap<ExecutionId, (&'a RunPlan, &'a StepPlan)>,
    /// What the journal says about each attempt.
    attempts: BTreeMap<Key, AttemptFacts>,
    /// The outcome of each settled step.
    settled: BTreeMap<ExecutionId, Outcome>,
    /// The image that each run has resolved.
    images: BTreeMap<RunId, ResolvedImage>,
    pins: Pins,
    lineage: Lineage,
    sharing: Sharing,
}

#[derive(Default)]
struct AttemptFacts {
    owners: Vec<WorkerId>,
    end: Option<End>,
    /// How the log was closed.
    closed: Option<LogGap>,
    /// If this attempt reused another attempt's result, the attempt that actually ran the command.
    follows: Option<Key>,
    /// The files that the attempt starts from, if the journal says which attempts wrote them.
    files: Option<Files>,
}

impl AttemptFacts {
    fn result(&self) -> Option<&AttemptResult> {
        if let Some(End::Finished(result)) = &self.end { Some(result) } else { None }
    }
}

impl Checker<'_> {
    fn violated(&self, how: String) {
        self.world.violated(how);
    }

    fn is_rebuild(&self, execution: ExecutionId) -> bool {
        let (run, step) = self.steps[&execution];
        run.execution(step) != execution
    }

    fn last_attempt(&self, execution: ExecutionId) -> Option<(&Key, &AttemptFacts)> {
        self.attempts.range((execution, Attempt(0))..=(execution, Attempt(u32::MAX))).next_back()
    }

    /// Checks that replaying the journal reproduces the runs that users are shown.
    fn check_replay(&self) {
        let mut core = Core::new(CoreConfig { lease_ticks: LEASE_TICKS, ..CoreConfig::default() });
        for (seq, row) in &self.tables.journal {
            if let Err(illegal) = core.replay(&row.entry, row.at_ms) {
                return self.violated(format!("#{seq} cannot be replayed: {illegal}"));
            }
        }
        for run in self.tables.runs.keys().copied() {
            let shown = self.tables.run(run).map(|state| state.view);
            let replayed = core.run_view(run);
            if shown != replayed {
                self.violated(format!("{run} is shown as {shown:#?}, but its journal gives {replayed:#?}"));
            }
        }
    }
}
