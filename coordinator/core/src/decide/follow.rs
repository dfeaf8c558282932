//! Equal steps, which have the same cache key, run only once (P26). The first one that is dispatched is the *leader*.
//! The others are its *followers*: they get an attempt without a job, a copy of its log, and its result.

use longshore_pipeline::SnapshotRule;
use longshore_protocol::event::{AttemptId, AttemptResult, Phases};
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::output::Offsets;
use longshore_protocol::{Attempt, Outcome, RunId};

use super::{Core, Decision};
use crate::journal::{CacheKey, End, Entry, LogGap, Millis, Origin, SharedResult};
use crate::state::{AttemptKey, is_of_row};

impl Core {
    /// Lets a ready step reuse the result of a running step with the same cache key. Returns whether that was possible.
    pub(super) fn follow_running(
        &mut self,
        id: RunId,
        index: usize,
        key: &CacheKey,
        now: Millis,
        out: &mut Decision,
    ) -> bool {
        let Some(leader) = self.equal.running(key) else { return false };
        // P36: do not wait for the result of a running step that has different source files. That step might fail
        // because of its sources. Also, whether its snapshot can be updated to this step's sources is unknown until it
        // ends.
        let sources = self.state.runs[&id].required_sources(index);
        if sources.is_some() && sources != self.state.runs[&leader.run].required_sources(leader.step) {
            return false;
        }
        // Only a step with `snapshot: always` is certain to leave an ordinary image.
        let is_kept = |run: RunId, step| self.state.runs[&run].planned(step).snapshot == SnapshotRule::Always;
        if is_kept(id, index) && !is_kept(leader.run, leader.step) {
            return false;
        }
        // P32: the running step may fail, which must not become the score of a step that had passed before a restart.
        if self.state.runs[&id].rows.before_restart(index).must_pass {
            return false;
        }
        let attempt = self.state.attempt(leader);
        let origin = self.state.runs[&leader.run].origin(leader.run, leader.step, attempt);
        // An attempt that has already ended with a cacheable result can still be reused here. This covers the time
        // until its log is complete and its cache record is written.
        let shared = self.shared_result(leader);
        let goes_on = attempt.end.is_none() && self.attempt_cancelled_by(leader).is_none();
        let run = &self.state.runs[&id];
        let needs_files = run.steps[index].children > 0 || run.planned(index).snapshot == SnapshotRule::Always;
        let lacks_files = needs_files && !self.state.runs[&leader.run].caches_files(leader.step);
        if lacks_files || run.hands_over_failed_files(index) || !(goes_on || shared.is_some()) {
            return false;
        }
        let follower = self.follow(id, index, origin, self.state.attempt_id(leader), now, out);
        if let Some(shared) = shared {
            self.reuse(follower, shared, now, out);
        }
        true
    }

    pub(super) fn follow(
        &mut self,
        run: RunId,
        step: usize,
        origin: Origin,
        log: AttemptId,
        now: Millis,
        out: &mut Decision,
    ) -> AttemptKey {
        let execution = self.state.step(run, step).execution;
        let attempt = self.state.step(run, step).last().next();
        self.append(Entry::Followed { run, execution, attempt, origin, log }, now, out);
        AttemptKey { run, step, attempt }
    }

    pub(super) fn reuse(&mut self, follower: AttemptKey, shared: SharedResult, now: Millis, out: &mut Decision) {
        let AttemptId { run, execution, attempt } = self.state.attempt_id(follower);
        let is_silent = shared.result.output.total() == 0;
        self.append(Entry::Reused { run, execution, attempt, shared: Box::new(shared) }, now, out);
        if is_silent {
            self.close_log(follower, LogGap::None, now, out);
        }
    }

    /// The result that steps with the same cache key can reuse from an attempt: a pass or an exit code. Any other
    /// outcome depends on the attempt's limits or host.
    pub(super) fn shared_result(&self, key: AttemptKey) -> Option<SharedResult> {
        self.result_for_key(key).filter(|shared| match shared.result.outcome {
            Outcome::Passed | Outcome::Failed { .. } => true,
            // For a data set row, timeouts and kills can be reused too, because a row's cache key includes its resource
            // limits.
            Outcome::TimedOut | Outcome::OomKilled | Outcome::Signaled { .. } => is_of_row(key.step),
            Outcome::Error { .. } | Outcome::Cancelled { .. } | Outcome::Skipped { .. } | Outcome::Infra { .. } => {
                false
            }
        })
    }

    /// Converts an attempt's result for reuse by other steps. Returns `None` if the attempt did not run on the images
    /// that its cache key was computed from.
    pub(super) fn result_for_key(&self, key: AttemptKey) -> Option<SharedResult> {
        let attempt = self.state.attempt(key);
        let result = attempt.result()?;
        let worker = attempt.owner.clone()?;
        let run = &self.state.runs[&key.run];
        // Share the result only if the attempt ran on the image that the run pinned. A worker of 0.1.0 takes whatever
        // its Engine has under the image's name.
        let on_image = run.build(key.step).is_some() || result.image == Some(run.resolved_image(key.step)?.image);
        (on_image && run.had_other_images(key.step, result)).then(|| SharedResult {
            result: AttemptResult {
                cached: result.outcome.is_passed(),
                parked: false,
                snapshot: result.snapshot.clone().filter(|_| result.outcome.is_passed()),
                phases: Phases::default(),
                usage: None,
                container_use: None,
                staged: None,
                ..result.clone()
            },
            engine: self.state.workers[&worker].hello.engine.clone(),
            worker,
            sources: run.planned(key.step).seen_sources.clone(),
            tried_again: run.was_tried_again(key.step),
        })
    }

    /// Called when an attempt has ended. The steps that were waiting for its result reuse that result. If it cannot be
    /// reused, one of those steps runs instead.
    pub(super) fn end_followers(&mut self, leader: AttemptKey, now: Millis, out: &mut Decision) {
        for follower in self.equal.followers(&self.state.attempt_id(leader)).collect::<Vec<_>>() {
            if let Some(shared) = self.shared_result(leader) {
                self.reuse(follower, shared, now, out);
                continue;
            }
            let reason = match self.state.attempt(leader).outcome() {
                Some(outcome) => format!("the step that it followed ended as {outcome}"),
                None => "the step that it followed did not start".to_owned(),
            };
            self.end_attempt(follower, End::Gone { reason }, now, out);
        }
    }

    /// Called when `follower` stops waiting to reuse another attempt's result. That other attempt is cancelled if its
    /// own step is already cancelled and no other step is waiting for it.
    pub(super) fn leave_leader(&mut self, follower: AttemptKey, now: Millis, out: &mut Decision) {
        let Some(key) = self.leader_of(follower) else { return };
        let leader = self.state.attempt(key);
        if let (Some(owner), None, true) = (&leader.owner, &leader.end, leader.detached)
            && let Some(by) = self.attempt_cancelled_by(key)
        {
            self.tell(owner, self.cancel_message(key, by), out);
        }
        // Close the follower's copy of the log now, unless the original command has already ended on a worker. In that
        // case the rest of the output is still copied.
        if leader.end.is_none() || leader.owner.is_none() {
            self.close_log(follower, LogGap::None, now, out);
        }
    }

    pub(super) fn leader_of(&self, follower: AttemptKey) -> Option<AttemptKey> {
        self.state.key(&self.state.attempt(follower).follows.as_ref()?.log)
    }

    /// Whether any step that is not cancelled is waiting to reuse this attempt's result.
    pub(super) fn is_followed(&self, key: AttemptKey) -> bool {
        let mut followers = self.equal.followers(&self.state.attempt_id(key));
        followers.any(|follower| self.state.runs[&follower.run].cancelled_by(follower.step).is_none())
    }

    /// Who has cancelled an attempt's command. Returns `None` while other steps are waiting to reuse the attempt's
    /// result.
    pub(super) fn attempt_cancelled_by(&self, key: AttemptKey) -> Option<CancelledBy> {
        let detached = self.state.attempt(key).detached.then_some(CancelledBy::User);
        self.state.runs[&key.run].cancelled_by(key.step).or(detached).filter(|_| !self.is_followed(key))
    }

    /// Closes a log that was copied from the step whose result is reused. The copy has a gap if the original had one or
    /// could not be read (P14).
    pub(super) fn on_log_copied(
        &mut self,
        claim: &AttemptId,
        stored: Offsets,
        whole: bool,
        now: Millis,
        out: &mut Decision,
    ) {
        let Some(key) = self.state.key(claim) else { return };
        let attempt = self.state.attempt(key);
        if attempt.follows.is_none() || attempt.end.is_none() || attempt.log.is_some() {
            return;
        }
        let gap = match attempt.result() {
            Some(result) => super::logs::gap_of(result, stored),
            None if whole => LogGap::None,
            None => LogGap::EndUnknown,
        };
        self.close_log(key, gap, now, out);
    }

    /// The open logs of attempts that reuse another step's result, each with the log to copy from. This scans every
    /// attempt, so call it only when this coordinator becomes the leader.
    pub fn logs_to_copy(&self) -> Vec<(AttemptId, AttemptId)> {
        let steps = self.state.runs.iter().flat_map(|(id, run)| run.steps.iter().map(|(_, step)| (*id, step)));
        let attempts = steps.flat_map(|(run, step)| {
            (1..)
                .map(Attempt)
                .zip(&step.attempts)
                .map(move |(attempt, state)| (AttemptId { run, execution: step.execution, attempt }, state))
        });
        let open = attempts.filter(|(_, state)| state.log.is_none());
        open.filter_map(|(claim, state)| Some((claim, state.follows.as_ref()?.log.clone()))).collect()
    }
}
