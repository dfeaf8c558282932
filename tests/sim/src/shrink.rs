//! Shortens a schedule that fails, one part after the other, for as long as it still fails.

use std::path::Path;
use std::time::{Duration, Instant};

use crate::plan::{Noise, Plan, RunPlan, StepPlan};
use crate::schedule;

/// The time limit for shrinking. It is needed because each trial of a schedule that never settles takes a long time.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the shortest version of the plan that was found to still fail.
pub fn shrink(plan: &Plan, dir: &Path) -> Plan {
    let mut shortest = plan.clone();
    let began = Instant::now();
    loop {
        let shorter = candidates(&shortest)
            .into_iter()
            .find(|candidate| began.elapsed() < TIMEOUT && !schedule::run(candidate, dir, false).violations.is_empty());
        match shorter {
            Some(shorter) => shortest = shorter,
            None => return shortest,
        }
    }
}

/// All plans with one part less, the largest parts first.
fn candidates(plan: &Plan) -> Vec<Plan> {
    let mut candidates = Candidates { plan, all: Vec::new() };
    candidates.without_a_run();
    candidates.with_less_in_sandboxes();
    candidates.without_an_action();
    candidates.without_a_fault();
    candidates.without_a_step();
    if plan.coordinators > 1 && !plan.faults.iter().any(|(_, fault)| fault.kind().starts_with("coordinator")) {
        candidates.add(|plan| plan.coordinators = 1);
    }
    candidates.with_simpler_steps();
    candidates.all
}

struct Candidates<'a> {
    plan: &'a Plan,
    all: Vec<Plan>,
}

impl Candidates<'_> {
    fn add(&mut self, change: impl FnOnce(&mut Plan)) {
        let mut candidate = self.plan.clone();
        change(&mut candidate);
        self.all.push(candidate);
    }

    fn without_a_run(&mut self) {
        for run in (0..self.plan.runs.len()).filter(|_| self.plan.runs.len() > 1) {
            self.add(|plan| {
                plan.runs.remove(run);
            });
        }
    }

    fn without_an_action(&mut self) {
        for action in (0..self.plan.history.len()).filter(|_| self.plan.history.len() > 1) {
            self.add(|plan| {
                plan.history.remove(action);
            });
        }
    }

    fn with_less_in_sandboxes(&mut self) {
        for (agent, planned) in self.plan.agents.iter().enumerate() {
            if self.plan.agents.len() > 1 {
                self.add(|plan| drop(plan.agents.remove(agent)));
            }
            for act in 0..planned.acts.len() {
                self.add(|plan| {
                    plan.agents[agent].acts.remove(act);
                });
            }
        }
    }

    fn without_a_fault(&mut self) {
        for fault in 0..self.plan.faults.len() {
            self.add(|plan| {
                plan.faults.remove(fault);
            });
        }
        for chance in noise_fields() {
            if *chance(&mut self.plan.noise.clone()) > 0 {
                self.add(|plan| *chance(&mut plan.noise) = 0);
            }
        }
    }

    fn without_a_step(&mut self) {
        for (run, planned) in self.plan.runs.iter().enumerate() {
            for step in (0..planned.steps.len()).rev().filter(|_| planned.steps.len() > 1) {
                self.add(|plan| plan.runs[run].remove_step(step));
            }
            if planned.retried {
                self.add(|plan| plan.runs[run].retried = false);
            }
            if planned.cancelled_ms.is_some() || planned.timeout_s.is_some() {
                self.add(|plan| (plan.runs[run].cancelled_ms, plan.runs[run].timeout_s) = (None, None));
            }
        }
    }

    fn with_simpler_steps(&mut self) {
        for (run, planned) in self.plan.runs.iter().enumerate() {
            for (step, planned) in planned.steps.iter().enumerate() {
                if planned.exclusive || planned.grouped {
                    self.add(|plan| {
                        let step = &mut plan.runs[run].steps[step];
                        step.exclusive = false;
                        step.grouped = false;
                    });
                }
                let StepPlan { cache, always, retries, lines, errors, .. } = planned;
                if cache.is_some() || *always || *retries > 0 || *lines > 0 || *errors > 0 {
                    self.add(|plan| {
                        let step = &mut plan.runs[run].steps[step];
                        step.cache = None;
                        step.always = false;
                        step.retries = 0;
                        step.lines = 0;
                        step.errors = 0;
                    });
                }
            }
        }
    }
}

fn noise_fields() -> [fn(&mut Noise) -> &mut u64; 9] {
    [
        |noise| &mut noise.publish_lost,
        |noise| &mut noise.confirm_lost,
        |noise| &mut noise.repeated,
        |noise| &mut noise.ack_lost,
        |noise| &mut noise.delayed,
        |noise| &mut noise.save_failed,
        |noise| &mut noise.save_unanswered,
        |noise| &mut noise.save_slow,
        |noise| &mut noise.killed,
    ]
}

impl RunPlan {
    /// Removes a step. Its children start from the image instead.
    fn remove_step(&mut self, at: usize) {
        self.steps.remove(at);
        for step in &mut self.steps {
            step.from = step.from.filter(|from| *from != at).map(|from| from - usize::from(from > at));
            step.needs.retain(|needed| *needed != at);
            for needed in &mut step.needs {
                *needed -= usize::from(*needed > at);
            }
        }
    }
}
