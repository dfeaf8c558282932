//! Applies the journal entries that record an attempt's dispatch, acceptance, start, end and retry.

use longshore_protocol::event::{AttemptId, AttemptResult};
use longshore_protocol::outcome::InfraCause;
use longshore_protocol::{Attempt, ExecutionId, Outcome, RunId, WorkerId};

use super::check::{Checked, ensure};
use super::{AttemptKey, AttemptState, JournalState, Run, Stage, Step, is_of_row};
use crate::journal::{End, Millis, RetryCause};

impl JournalState {
    pub(super) fn dispatched(&mut self, claim: &AttemptId, new: AttemptState) -> Checked {
        let (run, step) = self.of(claim.run, claim.execution)?;
        ensure(run.cancelled_by(step).is_none(), "the step is cancelled")?;
        ensure(!run.awaits_evaluation(step), "the step was not evaluated")?;
        ensure(!run.lacks_approval(step), "the step was not approved")?;
        let step = &mut run.steps[step];
        ensure(matches!(step.stage, Stage::Waiting { .. }), "the step is not waiting for an attempt")?;
        ensure(step.blockers == 0, "a step that it waits for has not passed")?;
        ensure(claim.attempt == step.last().next(), "attempts count up by one")?;
        step.attempts.push(new);
        step.stage = Stage::Attempting;
        Ok(())
    }

    /// Finds an attempt that has not ended. This is the step's current attempt, or a detached one (it runs on for other
    /// steps after its own step was cancelled).
    pub(super) fn current(run: &mut Run, step: usize, attempt: Attempt) -> Result<&mut AttemptState, &'static str> {
        let found = run.steps[step].attempts.get_mut((attempt.0 as usize).wrapping_sub(1));
        found.filter(|found| found.end.is_none()).ok_or("the attempt is not current")
    }

    pub(super) fn accepted(&mut self, claim: &AttemptId, worker_id: &WorkerId, number: u64, at: Millis) -> Checked {
        let worker = self.workers.get_mut(worker_id).ok_or("the worker never joined")?;
        ensure(worker.alive, "the worker's lease has ended")?;
        let run = self.runs.get_mut(&claim.run).ok_or("there is no such run")?;
        let step = run.find(&claim.execution).ok_or("the run has no such execution")?;
        let current = Self::current(run, step, claim.attempt)?;
        ensure(current.owner.is_none(), "the attempt has an owner")?; // P5
        current.owner = Some(worker_id.clone());
        current.accepted_at = Some(at);
        run.logs_open += 1;
        // P7: the number 0 means that a heartbeat reported the attempt before the `accepted` event arrived. Use the
        // next event number, so that only heartbeats sent after that event can mark the attempt as lost.
        let number = if number == 0 { worker.number + 1 } else { number };
        worker.owned.insert(AttemptKey { run: claim.run, step, attempt: claim.attempt }, number);
        Ok(())
    }

    pub(super) fn started(&mut self, claim: &AttemptId, container: &str, at: Millis) -> Checked {
        let run = self.runs.get_mut(&claim.run).ok_or("there is no such run")?;
        let step = run.find(&claim.execution).ok_or("the run has no such execution")?;
        let current = Self::current(run, step, claim.attempt)?;
        ensure(current.owner.is_some(), "the attempt has no owner")?;
        ensure(current.started_at.is_none(), "it started before")?;
        current.started_at = Some(at);
        current.container = Some(container.to_owned());
        let base = current.base.clone();
        let owner = current.owner.clone();
        if run.sandbox(step).is_some()
            && let Some(worker) = owner.as_ref().and_then(|owner| self.workers.get_mut(owner))
        {
            worker.live_sandboxes.insert(AttemptKey { run: run.id, step, attempt: claim.attempt });
        }
        // P32: do not update the parent if this step belongs to a data set row and the parent does not. A row must not
        // change state outside itself. No update is needed either, because such a parent always has a snapshot.
        if let Some(parent) = run.parent(step).filter(|parent| is_of_row(*parent) == is_of_row(step))
            && let Some(files) = run.steps[parent].files.as_mut()
            && files.is_base(base.as_ref())
            && owner.as_ref() == Some(&files.worker)
        {
            files.child_started_in(container);
        }
        Ok(())
    }

    pub(super) fn ended(&mut self, claim: &AttemptId, end: &End, at: Millis) -> Checked {
        let (run, index) = self.of(claim.run, claim.execution)?;
        let detached = run.steps[index].attempt(claim.attempt).is_some_and(|attempt| attempt.detached);
        if matches!(run.steps[index].stage, Stage::Waiting { .. }) && !detached {
            return Self::ended_undispatched(&mut run.steps[index], claim.attempt, end, at);
        }
        let current = Self::current(run, index, claim.attempt)?;
        match end {
            End::Finished(_) | End::Lost { .. } => ensure(current.owner.is_some(), "the attempt has no owner")?,
            // P11: a claimed attempt ends only when its worker reports the end, or when the worker's lease expires.
            End::Gone { .. } | End::Withdrawn | End::Expired { .. } | End::Unanswered { .. } => {
                ensure(current.owner.is_none(), "the attempt has an owner")?;
            }
        }
        current.end = Some(end.clone());
        current.ended_at = Some(at);
        let owner = current.owner.clone();
        run.note_lacked_images(index, claim.attempt); // P24
        if !detached {
            let step = &mut run.steps[index];
            step.stage = Stage::Ended;
            step.charged.lost += u32::from(matches!(end, End::Lost { .. }));
        }
        let Some(owner) = owner else { return Ok(()) };
        let worker = self.workers.get_mut(&owner).expect("an owner has joined");
        let key = AttemptKey { run: claim.run, step: index, attempt: claim.attempt };
        let number = worker.owned.remove(&key).expect("an owner owns its attempt");
        worker.live_sandboxes.remove(&key);
        worker.spooled.insert(key, number);
        if let End::Finished(result) = end
            && !detached
        {
            let engine = worker.hello.engine.clone();
            self.run(claim.run)?.note_files(index, result, engine, owner);
        }
        Ok(())
    }

    /// Records an attempt that ended before it was dispatched to any worker.
    fn ended_undispatched(step: &mut Step, attempt: Attempt, end: &End, at: Millis) -> Checked {
        ensure(step.blockers == 0, "a step that it waits for has not passed")?;
        ensure(attempt == step.last().next(), "attempts count up by one")?;
        let needs_no_command = matches!(
            end,
            End::Finished(AttemptResult { outcome: Outcome::Infra { .. } | Outcome::Error { .. }, .. })
                | End::Expired { .. }
                | End::Unanswered { .. }
        );
        ensure(needs_no_command, "only a command can end like this")?;
        let never_sent = AttemptState::new(None, None, at);
        step.attempts.push(AttemptState { end: Some(end.clone()), ended_at: Some(at), ..never_sent });
        step.stage = Stage::Ended;
        Ok(())
    }

    pub(super) fn retried(
        &mut self,
        run: RunId,
        execution: ExecutionId,
        because: RetryCause,
        not_before: Millis,
    ) -> Checked {
        let (run, step) = self.of(run, execution)?;
        let step = &mut run.steps[step];
        ensure(step.stage == Stage::Ended, "no attempt has just ended")?;
        let last = step.attempts.last().ok_or("the step has no attempt")?;
        let outcome = last.outcome();
        let cause = outcome.as_ref().and_then(Outcome::cause);
        let charged = &mut step.charged;
        let (charge, fits) = match because {
            RetryCause::Infra => (Some(&mut charged.infra), outcome.is_some_and(|outcome| outcome.is_infra())),
            RetryCause::User => (Some(&mut charged.user), outcome.is_some_and(|outcome| outcome.is_users_failure())),
            RetryCause::Gone => (Some(&mut charged.gone), matches!(last.end, Some(End::Gone { .. }))),
            // P20: a retry after the parent's files were lost counts against no retry limit; the number of rebuilds is
            // limited instead.
            RetryCause::Lineage => (None, last.missed_its_files()),
            RetryCause::Control => (None, last.may_be_rows_fault()), // P37
            RetryCause::HandedBack => (None, cause == Some(InfraCause::HandedBack)),
            RetryCause::RateLimited => (Some(&mut charged.gone), cause == Some(InfraCause::RateLimited)),
            RetryCause::GoVoid => (Some(&mut charged.gone), cause == Some(InfraCause::GoVoid)), // P18
        };
        ensure(fits, "the attempt did not end that way")?; // promise 5
        if let Some(charge) = charge {
            *charge += 1;
        }
        if because != RetryCause::Gone || last.follows.is_some() {
            step.ready_at = not_before;
        }
        step.files = None; // those of a failed attempt
        step.stage = Stage::Waiting { not_before };
        Ok(())
    }
}
