//! Handles the end of an attempt: retries its step or records the step's final outcome, and skips or cancels the other
//! steps that are affected.

use std::collections::BTreeSet;

use longshore_protocol::event::AttemptId;
use longshore_protocol::outcome::{CancelledBy, InfraCause, InfraStage, Outcome};
use longshore_protocol::{RunId, WorkerId};

use super::{Core, Decision};
use crate::config::users_backoff;
use crate::journal::{End, Entry, Millis, RetryCause};
use crate::state::{AttemptKey, AttemptState, Run, Stage};

/// A row that declared itself unscored starts its backoff as if it had already failed this many times. The cause may be
/// a rate limit, which takes a while to expire.
const UNSCORED_FIRST: u32 = 3;

impl Core {
    /// P6: ends an attempt whose job reached no worker. Does nothing if a worker has claimed it meanwhile.
    pub(super) fn job_gone(&mut self, key: AttemptKey, reason: &str, now: Millis, out: &mut Decision) {
        let attempt = self.state.attempt(key);
        if attempt.end.is_none() && attempt.owner.is_none() {
            self.end_attempt(key, End::Gone { reason: reason.to_owned() }, now, out);
        }
    }

    /// Appends how an attempt ended (P11). The entry marks the step as changed, so `next.rs` then calls
    /// [`Self::retry_or_settle`].
    pub(super) fn end_attempt(&mut self, key: AttemptKey, end: End, now: Millis, out: &mut Decision) {
        let AttemptId { run, execution, attempt } = self.state.attempt_id(key);
        self.append(Entry::Ended { run, execution, attempt, end }, now, out);
        if self.state.attempt(key).missed_its_files() {
            // Record the loss of the parent's files at once, even if the step is cancelled, because other steps may be
            // about to start from the same files.
            self.files_not_found(key, now, out);
        } else if self.state.runs[&key.run].lacked_own_image(key.step, self.state.attempt(key)) {
            self.copy_not_found(key);
        } else {
            self.copy_committed(key);
        }
        self.other_images_not_found(key);
        self.note_unresolved_images(key);
        self.note_refused_attempt(key);
        if self.state.attempt(key).detached {
            self.discard_failed_files(key, out);
        }
        self.end_followers(key, now, out);
        self.leave_leader(key, now, out);
    }

    /// Retries or settles a step whose attempt has ended (promise 5).
    pub(super) fn retry_or_settle(
        &mut self,
        id: RunId,
        index: usize,
        cancelled: Option<CancelledBy>,
        now: Millis,
        out: &mut Decision,
    ) {
        let step = self.state.step(id, index);
        let attempt = step.attempts.last().expect("a step whose attempt ended has one");
        let outcome = attempt.outcome();
        let cause = self.retry_cause(id, index, attempt);
        // No step starts from the files of an `infra` attempt. It has files if its worker reported another outcome.
        if (cause.is_some() && cancelled.is_none()) || outcome.as_ref().is_some_and(Outcome::is_infra) {
            self.discard_failed_files(AttemptKey { run: id, step: index, attempt: step.last() }, out);
        }
        match (cause, cancelled, outcome) {
            (Some(cause), None, _) => {
                let wait = self.backoff(id, index, cause);
                let execution = step.execution;
                let retried = Entry::Retried { run: id, execution, because: cause, not_before_ms: now + wait };
                self.append(retried, now, out);
            }
            // P13: a cancelled step is not retried.
            (Some(_), Some(by), _) | (None, Some(by), None) => {
                self.settle(id, index, Outcome::Cancelled { by }, now, out);
            }
            (None, _, Some(outcome)) => {
                let poison = outcome.is_infra() && step.charged.lost >= self.config.lost_max;
                let outcome = if poison { self.poison(id, index) } else { outcome };
                self.settle(id, index, outcome, now, out);
            }
            (None, None, None) => unreachable!("a job that reached no worker is dispatched again without limit"),
        }
    }

    /// Returns the reason to retry a step after this attempt, or `None` if the step is not retried.
    pub(super) fn retry_cause(&self, id: RunId, index: usize, attempt: &AttemptState) -> Option<RetryCause> {
        if self.state.runs[&id].sandbox(index).is_some() {
            return super::sandboxes::retry_cause(self.state.step(id, index), attempt);
        }
        let charged = self.state.step(id, index).charged;
        let Some(outcome) = attempt.outcome() else { return Some(RetryCause::Gone) };
        if attempt.missed_its_files() {
            return Some(RetryCause::Lineage);
        }
        if self.state.runs[&id].is_due_for_control(index) {
            return Some(RetryCause::Control); // P37
        }
        match (outcome.cause(), &outcome) {
            (Some(InfraCause::HandedBack), _) => Some(RetryCause::HandedBack),
            (Some(InfraCause::RateLimited), _) => Some(RetryCause::RateLimited),
            (Some(InfraCause::GoVoid), _) => Some(RetryCause::GoVoid), // P18
            // Do not retry these failures. The parent's files would still be missing, the step would write the same
            // invalid files or values, or it would time out in the queue again.
            (Some(InfraCause::Lineage | InfraCause::ReservedNames | InfraCause::InvalidValues), _)
            | (_, Outcome::Infra { stage: InfraStage::Queue, .. }) => None,
            (_, Outcome::Infra { .. }) => {
                let again = charged.infra < self.config.infra_retries && charged.lost < self.config.lost_max;
                again.then_some(RetryCause::Infra)
            }
            // P25: do not retry a cached failure, because it was already retried before it was cached.
            _ if attempt.result().is_some_and(|result| result.cached) => None,
            _ => self.state.runs[&id].has_users_retry_left(index, &outcome).then_some(RetryCause::User),
        }
    }

    fn backoff(&self, id: RunId, index: usize, cause: RetryCause) -> Millis {
        let step = self.state.step(id, index);
        let execution = step.execution;
        let attempt = step.last();
        let charged = step.charged;
        let outcome = step.attempts.last().and_then(AttemptState::outcome);
        let is_infra = outcome.as_ref().is_some_and(Outcome::is_infra);
        let is_unscored = outcome.is_some_and(|outcome| outcome.cause() == Some(InfraCause::Unscored));
        match cause {
            RetryCause::Infra if is_unscored => self.config.backoff(execution, attempt, charged.infra + UNSCORED_FIRST),
            RetryCause::Infra => self.config.backoff(execution, attempt, charged.infra + 1),
            // P26: the step was waiting for another step's result and got none, so it runs at once.
            RetryCause::Gone if step.attempts.last().is_some_and(|attempt| attempt.follows.is_some()) => 0,
            // Wait before retrying. If the job's queue is missing, the broker would return a new job at once too. If
            // the permission to start (`go`) came too late, the coordinator is slow.
            RetryCause::Gone | RetryCause::GoVoid | RetryCause::RateLimited => {
                self.config.backoff(execution, attempt, charged.gone + 1)
            }
            RetryCause::User => {
                let first = self.state.runs[&id].users_rule(index).map_or(0, |rule| rule.backoff_ms);
                users_backoff(first, execution, attempt, charged.user + 1)
            }
            // P37: a brief overload of the host must not fail both attempts.
            RetryCause::Control if is_infra => self.config.backoff(execution, attempt, 1),
            // The step waits for a rebuild or for a free slot elsewhere, or its error does not depend on time.
            RetryCause::Lineage | RetryCause::HandedBack | RetryCause::Control => 0,
        }
    }

    /// Builds the `poison` outcome, which blames a step because several workers were lost while running it (promise 5).
    fn poison(&self, id: RunId, index: usize) -> Outcome {
        let step = self.state.step(id, index);
        // Name only the most recent losses. Losses from before the user retried the run do not count.
        let lost = step.attempts.iter().rev().filter(|attempt| matches!(attempt.end, Some(End::Lost { .. })));
        let owners = lost.take(step.charged.lost as usize).filter_map(|attempt| attempt.owner.as_ref());
        let mut workers: Vec<String> = owners.map(WorkerId::to_string).collect();
        if workers.len() < step.charged.lost as usize {
            workers.push("those before its row was restarted".to_owned());
        }
        workers.reverse();
        let reason = InfraCause::Poison.with(format_args!(
            "{} workers were lost one after the other while they ran it: {}; find out what it does to its host (memory, \
             disk, the Engine), then retry it with `longshore retry RUN --only infra`",
            step.charged.lost,
            workers.join(", ")
        ));
        Outcome::infra(InfraStage::Lease, reason)
    }

    /// Settles a step. Steps that wait for it are skipped if it did not pass, and a failure cancels the rest of the
    /// run.
    pub(super) fn settle(&mut self, id: RunId, index: usize, outcome: Outcome, now: Millis, out: &mut Decision) {
        let execution = self.state.step(id, index).execution;
        let failed = outcome.is_users_failure() || outcome.is_infra();
        let rebuild_of = self.state.step(id, index).rebuild_of;
        self.append_settled(id, index, Entry::Settled { run: id, execution, outcome }, now, out);
        // P20: a rebuild (a rerun that restores lost files) affects only the steps that are waiting for those files.
        if rebuild_of.is_none() && !self.state.runs[&id].counts_as_passed(index) {
            self.skip_dependents(id, index, now, out);
            if failed {
                self.cancel_others(id, index, now, out);
            }
        }
        self.settle_run(id, now, out);
    }

    /// Skips every step that depends on a step that did not pass. Dependents that were cancelled settle as cancelled
    /// instead.
    fn skip_dependents(&mut self, id: RunId, index: usize, now: Millis, out: &mut Decision) {
        let run = &self.state.runs[&id];
        let because = run.planned(index).name.to_string();
        let mut reached: BTreeSet<usize> = BTreeSet::new();
        let mut ahead: BTreeSet<usize> = needing(run, index).collect();
        while let Some(next) = ahead.pop_first() {
            let run = &self.state.runs[&id];
            if run.steps[next].stage == Stage::Settled || run.cancelled_by(next).is_some() || !reached.insert(next) {
                continue;
            }
            ahead.extend(needing(run, next));
            let execution = run.steps[next].execution;
            let outcome = Outcome::Skipped { because: because.clone() };
            self.append_settled(id, next, Entry::Settled { run: id, execution, outcome }, now, out);
        }
    }

    /// The first failure cancels the rest of its run, except for steps with `keep_going`. If the failed step itself has
    /// `keep_going`, nothing is cancelled.
    fn cancel_others(&mut self, id: RunId, index: usize, now: Millis, out: &mut Decision) {
        let run = &self.state.runs[&id];
        let planned = run.planned(index);
        // A failed data set row is an ordinary result, so it does not cancel other steps. A `for_each` step that fails
        // because too many rows failed does not cancel them either.
        if run.rows.set_of(index).is_some() {
            return;
        }
        if planned.keep_going || run.ended_by().is_some() || run.failed_first.is_some() {
            return;
        }
        let would_end = |step: usize| run.steps[step].stage != Stage::Settled && !run.planned(step).outlives_failures;
        if run.users_steps().any(would_end) {
            let by = CancelledBy::Sibling(planned.name.to_string());
            self.append(Entry::CancelAsked { run: id, by }, now, out);
        }
    }

    /// Settles a run once every step is settled.
    pub(super) fn settle_run(&mut self, id: RunId, now: Millis, out: &mut Decision) {
        let run = &self.state.runs[&id];
        if run.outcome.is_none() && run.all_settled() {
            let outcome = run.verdict();
            self.append(Entry::RunSettled { run: id, outcome }, now, out);
        }
    }
}

impl Run {
    /// Whether a step's `retry` rule allows another attempt after this failure.
    pub(super) fn has_users_retry_left(&self, step: usize, failure: &Outcome) -> bool {
        self.users_rule(step).is_some_and(|rule| rule.covers(failure) && self.steps[step].charged.user < rule.max)
    }
}

/// The steps that run only if this one passes.
fn needing(run: &Run, step: usize) -> impl Iterator<Item = usize> {
    run.dependents(step).filter(move |after| !run.only_waits(step, *after))
}
