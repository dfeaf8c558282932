//! Checks the journal: each attempt has one owner and one end, and everything is settled once.

use std::collections::BTreeSet;

use longshore_core::journal::{End, Entry, LogGap};
use longshore_protocol::{ExecutionId, WorkerId};

use super::{Checker, Key};

/// The concurrency group. Each tenant has its own.
struct Group {
    steps: BTreeSet<ExecutionId>,
    /// The attempts that were dispatched and have not ended.
    running: BTreeSet<Key>,
}

impl Checker<'_> {
    /// Checks promises 1 and 4, and P5, P11, P14 and P21 as far as the journal shows them.
    pub(super) fn check_journal(&mut self) {
        let steps = self.plan.runs.iter().flat_map(|run| run.executions(|step| step.grouped)).collect();
        let mut group = Group { steps, running: BTreeSet::new() };
        let mut settled_runs = BTreeSet::new();
        for (seq, row) in &self.tables.journal {
            if row.by != row.epoch {
                self.violated(format!("#{seq} was written by epoch {} when epoch {} led (P21)", row.by, row.epoch));
                return; // what follows need not make sense
            }
            match &row.entry {
                Entry::Dispatched { execution, attempt, .. } => {
                    self.check_dispatched(*seq, (*execution, *attempt), &mut group);
                }
                Entry::Accepted { execution, attempt, worker, .. } => {
                    self.check_accepted(*seq, (*execution, *attempt), worker);
                }
                Entry::Ended { execution, attempt, end, .. } => {
                    group.running.remove(&(*execution, *attempt));
                    self.check_ended(*seq, (*execution, *attempt), end);
                    self.check_result(*execution, *attempt);
                }
                Entry::LogClosed { execution, attempt, gap, .. } => {
                    self.check_log_closed(*seq, (*execution, *attempt), *gap);
                }
                Entry::Settled { execution, .. } if self.settled.contains_key(execution) => {
                    self.violated(format!("#{seq} {execution} is settled twice (promise 1)"));
                }
                Entry::Settled { execution, outcome, .. } => {
                    self.check_settled(*execution, outcome);
                    self.settled.insert(*execution, outcome.clone());
                }
                Entry::Reused { execution, attempt, shared, .. } => {
                    self.check_ended(*seq, (*execution, *attempt), &End::Finished(shared.result.clone()));
                }
                Entry::RebuildStarted { execution, rebuild, .. } => {
                    self.steps.insert(*rebuild, self.steps[execution]);
                }
                Entry::RetryAsked { run, steps, .. } => {
                    self.world.count("run retried");
                    settled_runs.remove(run);
                    self.settled.retain(|step, outcome| outcome.is_passed() || !steps.contains(step));
                }
                Entry::RunSettled { run, .. } if settled_runs.contains(run) => {
                    self.violated(format!("#{seq} {run} is settled twice (promise 1)"));
                }
                Entry::RunSettled { run, .. } => {
                    settled_runs.insert(*run);
                }
                _ => {}
            }
            self.check_images(*seq, &row.entry);
            self.check_files(*seq, &row.entry);
            self.check_sharing(*seq, row);
        }
        for run in &self.plan.runs {
            if !settled_runs.contains(&run.id) {
                self.violated(format!("{} was accepted, but never settled (promise 4)", run.id));
            }
        }
    }

    fn check_dispatched(&mut self, seq: u64, key: Key, group: &mut Group) {
        let execution = key.0;
        self.attempts.entry(key).or_default();
        if self.settled.contains_key(&execution) {
            self.violated(format!("#{seq} {execution} is dispatched after it was settled (P11)"));
        }
        if group.steps.contains(&execution) {
            if group.running.iter().any(|other| self.steps[&other.0].0.tenant == self.steps[&execution].0.tenant) {
                self.violated(format!("#{seq} {execution} is dispatched while {:?} of its group run", group.running));
            }
            group.running.insert(key);
        }
    }

    fn check_accepted(&mut self, seq: u64, key: Key, worker: &WorkerId) {
        let attempt = self.attempts.entry(key).or_default();
        attempt.owners.push(worker.clone());
        if attempt.owners.len() > 1 {
            self.violated(format!("#{seq} {} {} has a second owner (P5)", key.0, key.1));
        }
    }

    fn check_ended(&mut self, seq: u64, key: Key, end: &End) {
        let follows = self.attempts.entry(key).or_default().follows.is_some();
        if self.plan.is_quiet() && !follows && !matches!(end, End::Finished(_) | End::Withdrawn) {
            self.violated(format!("#{seq} {} {} is {end:?} without a fault", key.0, key.1));
        }
        if self.attempts.entry(key).or_default().end.replace(end.clone()).is_some() {
            self.violated(format!("#{seq} {} {} ends twice (P11)", key.0, key.1));
        }
    }

    fn check_log_closed(&mut self, seq: u64, key: Key, gap: LogGap) {
        if self.attempts.entry(key).or_default().closed.replace(gap).is_some() {
            self.violated(format!("#{seq} the log of {} {} is closed twice (P14)", key.0, key.1));
        }
    }
}
