//! Explains final outcomes for `longshore why`: those of the step itself, of its dependencies, and of rebuilds.

use longshore_pipeline::When;
use longshore_protocol::outcome::{CancelledBy, InfraCause};
use longshore_protocol::{ExecutionId, Outcome};

use super::About;
use super::timeline::Timeline;
use super::words;
use crate::journal::Millis;

impl Timeline<'_> {
    pub(super) fn settled(&mut self, at: Millis, execution: ExecutionId, outcome: &Outcome) {
        if let Some((of, _)) = self.progress.rebuild(execution) {
            if self.is_own_or_parent(of) {
                let rebuild = self.name_of(execution);
                let of = self.name_of(of);
                let text = if outcome.is_passed() {
                    format!("{rebuild} passed: the files of {of} are there again")
                } else {
                    format!("{rebuild} {}, so the files of {of} are still missing", words::ended(outcome))
                };
                self.add(at, About::Files, text);
            }
        } else if execution == self.execution {
            let text = self.outcome_sentence(outcome);
            self.add(at, About::Settled, text);
        } else if outcome.is_passed()
            && self.progress.all_passed()
            && let Some(name) = self.progress.name_of_needed(execution)
        {
            self.add(at, About::Waits, format!("{name} passed: this step no longer waits for other steps"));
        }
    }

    /// Why the step settled with this outcome.
    fn outcome_sentence(&self, outcome: &Outcome) -> String {
        let ended = words::ended(outcome);
        match outcome {
            Outcome::Skipped { because } if because == Outcome::CONDITION => match self.step.when {
                When::Failed => "it was skipped because nothing that it waits for failed".to_owned(),
                When::Passed | When::Always => {
                    let condition = self.step.deferred.as_ref().and_then(|deferred| deferred.condition.as_deref());
                    format!("it was skipped because its condition is false: {}", condition.unwrap_or_default())
                }
            },
            Outcome::Skipped { because } if because == Outcome::EMPTY_PART => {
                "it was skipped because its part had no tests; the steps that wait for it can still run".to_owned()
            }
            Outcome::Skipped { because } => {
                let needed = self.progress.of(ExecutionId::of_step(self.run, &because.as_str().into())).outcome;
                let how = needed.map_or_default(|outcome| format!(", which {}", words::ended(outcome)));
                format!("it was skipped because it waits for {because}{how}")
            }
            Outcome::Cancelled { by: CancelledBy::Sibling(failed) } => {
                format!("it was cancelled because {failed} failed (neither of them has keep_going)")
            }
            Outcome::Passed | Outcome::Cancelled { .. } => format!("it {ended}"),
            _ if self.has_rows => format!("it {ended}"),
            outcome if outcome.cause() == Some(InfraCause::Poison) => format!("it {ended}; it is not retried any more"),
            outcome if outcome.is_infra() => match self.retries.fleet {
                0 => format!("it {ended}"),
                1 => format!("it {ended}, after one retry by the fleet"),
                n => format!("it {ended}, after {n} retries by the fleet"),
            },
            failure if self.step.allow_failure => {
                format!("it {ended}, which its `allow_failure` allows; {}", self.why_not_retried(failure))
            }
            failure => format!("it {ended}; {}", self.why_not_retried(failure)),
        }
    }

    /// Why the user's rule did not retry the step (again).
    fn why_not_retried(&self, failure: &Outcome) -> String {
        let rule = &self.step.retry;
        if self.cancelled {
            "it was cancelled, so it is not retried".to_owned()
        } else if rule.max == 0 {
            "it has no `retry` rule".to_owned()
        } else if !rule.covers(failure) {
            "its `retry` rule does not cover that".to_owned()
        } else if rule.max == 1 {
            "its one retry is used up".to_owned()
        } else {
            format!("its {} retries are used up", rule.max)
        }
    }
}
