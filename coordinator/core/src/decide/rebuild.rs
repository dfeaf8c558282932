//! Rebuilds a step's files when they are lost (P20), and removes them when no step needs them any more.
//!
//! A step's files are lost if they existed only in its container and one child has taken over that container (P19), or
//! if they are on a Docker Engine whose workers are gone. Another child that needs the files then waits for a
//! *rebuild*: a hidden step that runs the same command again, with an execution, attempts, retries and a log of its
//! own. Its files replace the lost ones; nothing else about the settled step changes. A rebuild is placed like any
//! other step, so it may need a rebuild of its own parent first, back to the image.

use longshore_protocol::control::Control;
use longshore_protocol::event::{AttemptId, AttemptResult};
use longshore_protocol::outcome::{InfraCause, InfraReason, InfraStage, Outcome};
use longshore_protocol::{ExecutionId, RunId, StepName};

use super::{Core, Decision, Sender};
use crate::journal::{End, Entry, Millis};
use crate::state::{AttemptKey, Run, Stage, is_of_row};

impl Core {
    /// P20: starts a rebuild of the parent's missing files, unless a rebuild is already running or is impossible.
    /// `lost` says why the files are gone, and is set only if the journal has not recorded the loss yet.
    pub(super) fn rebuild_parent(
        &mut self,
        id: RunId,
        child: usize,
        lost: Option<String>,
        now: Millis,
        out: &mut Decision,
    ) {
        let run = &self.state.runs[&id];
        let Some(parent) = run.parent(child) else { unreachable!("only a parent's files can be lost") };
        if let Some(reason) = lost {
            self.files_lost(id, parent, reason, now, out);
        }
        let run = &self.state.runs[&id];
        let step = &run.steps[parent];
        if run.open_rebuild(parent).is_some() {
            return; // the child is looked at again when that is settled
        }
        if !step.has_passed() && step.files.is_none() {
            let because = run.planned(parent).name.to_string();
            return self.settle(id, child, Outcome::Skipped { because }, now, out);
        }
        if let Some(is) = why_not_rebuilt(run, parent) {
            let name = &run.planned(parent).name;
            let lost = step.lost_because.as_deref().unwrap_or("they are lost");
            let details = format!("{name} {is}, so its files are not rebuilt: {lost}");
            return self.fail_undispatched(id, child, InfraCause::Lineage.with(details), now, out);
        }
        if !self.start_rebuild(id, parent, now, out) {
            self.fail_undispatched(id, child, InfraCause::Lineage.into(), now, out);
        }
    }

    /// P37: rebuilds the files that a step's control needs, which are gone after a user's retry. Returns whether the
    /// step must wait for that. Without those files, the step goes without a control.
    pub(super) fn awaits_control_files(&mut self, id: RunId, step: usize, now: Millis, out: &mut Decision) -> bool {
        let run = &self.state.runs[&id];
        let Some(parent) = run.control_parent(step).filter(|it| run.available_files(*it).is_none()) else {
            return false;
        };
        let may_rebuild = run.steps[parent].children > 0 && why_not_rebuilt(run, parent).is_none();
        run.open_rebuild(parent).is_some() || (may_rebuild && self.start_rebuild(id, parent, now, out))
    }

    /// Starts a rebuild of a step's files, unless one has failed or there have been too many.
    fn start_rebuild(&mut self, id: RunId, index: usize, now: Millis, out: &mut Decision) -> bool {
        let step = self.state.step(id, index);
        if step.rebuild_failed || step.rebuilds.len() - step.rebuilds_forgiven >= self.config.rebuilds_max as usize {
            return false;
        }
        let n = u32::try_from(step.rebuilds.len() + 1).expect("rebuilds have a limit of 32 bits");
        let rebuild = ExecutionId::of_rebuild(step.execution, n);
        self.append(Entry::RebuildStarted { run: id, execution: step.execution, rebuild }, now, out);
        true
    }

    /// Called when a worker did not find the files that a child was to start from. The files may have been rebuilt
    /// meanwhile.
    pub(super) fn files_not_found(&mut self, child: AttemptKey, now: Millis, out: &mut Decision) {
        let run = &self.state.runs[&child.run];
        if run.kept_files(child.step).is_some() {
            self.copy_not_found(child);
            return;
        }
        let Some(parent) = run.parent(child.step) else { return };
        let base = self.state.attempt(child).base.as_ref();
        let are_current =
            run.steps[parent].children > 0 && run.available_files(parent).is_some_and(|files| files.is_base(base));
        let reason = format!("{} did not find them", run.log_name(child.step));
        if are_current && !self.copy_not_found(child) {
            self.files_lost(child.run, parent, reason, now, out);
        }
    }

    fn files_lost(&mut self, id: RunId, index: usize, reason: String, now: Millis, out: &mut Decision) {
        let run = &self.state.runs[&id];
        let Some(files) = run.available_files(index).cloned() else { return };
        let execution = run.steps[index].execution;
        let ephemeral = run.has_ephemeral_files(index);
        self.append(Entry::FilesLost { run: id, execution, reason }, now, out);
        self.remove_stale_copies(&files.name(), out);
        // If the worker that has the files is offline, tell it to delete them when it returns. A live worker keeps the
        // files, since other steps might already be queued for it.
        let owner_is_away = self.state.workers.get(&files.worker).is_some_and(|worker| !worker.alive);
        if owner_is_away && ephemeral {
            let claim = AttemptId { run: id, execution: files.execution, attempt: files.attempt };
            self.tell(&files.worker, Control::Release { claim }, out);
        }
    }

    /// Records an attempt that failed for an infrastructure reason before it was sent to any worker.
    pub(super) fn fail_undispatched(
        &mut self,
        id: RunId,
        index: usize,
        reason: InfraReason,
        now: Millis,
        out: &mut Decision,
    ) {
        let step = self.state.step(id, index);
        let execution = step.execution;
        let attempt = step.last().next();
        let end = End::Finished(AttemptResult::bare(Outcome::infra(InfraStage::Prepare, reason)));
        self.append(Entry::Ended { run: id, execution, attempt, end }, now, out);
    }

    /// Writes a step's final outcome to the journal, and deletes the files that no step needs any longer.
    pub(super) fn append_settled(&mut self, id: RunId, index: usize, entry: Entry, now: Millis, out: &mut Decision) {
        let run = &self.state.runs[&id];
        let step = &run.steps[index];
        let committed = run.available_files(index).is_some_and(|files| files.snapshot.is_some());
        if step.rebuild_of.is_none() && step.files_needed_by > 0 && !committed {
            // Release no files. The step is in the middle of a chain, so its files and its parent's files are still
            // needed.
            return self.append(entry, now, out);
        }
        // Collect the ancestors whose files may now be unneeded: once this step has finished, its parent's files may be
        // unneeded, then the grandparent's, and so on.
        let mut released = vec![run.original(index)];
        let mut at = run.parent(index);
        while let Some(step) = at {
            released.push(step);
            at = run.parent(step).filter(|_| run.needs_parents_files(step));
        }
        self.append(entry, now, out);
        for step in released {
            let run = &self.state.runs[&id];
            match run.available_files(step).filter(|_| run.retry_needs_files(step)) {
                // P32: the host that has made the files keeps them for a retry of their row.
                Some(files) => self.remove_stale_copies(&files.name(), out),
                None => self.drop_files(id, step, now, out),
            }
        }
    }

    /// Deletes a step's files if no step can need them. A container that was kept for a child step is always deleted. A
    /// snapshot is deleted unless it is cached or kept for users to inspect.
    pub(super) fn drop_files(&mut self, id: RunId, index: usize, now: Millis, out: &mut Decision) {
        let run = &self.state.runs[&id];
        let step = &run.steps[index];
        let unneeded = step.stage == Stage::Settled && step.files_needed_by == 0;
        let Some(files) = run.available_files(index).filter(|_| unneeded) else { return };
        let files = files.clone();
        let execution = step.execution;
        let ephemeral = run.has_ephemeral_files(index);
        if files.parked.is_some() {
            // Releasing the container is safe even if a child step has taken it over without the coordinator knowing.
            // The worker then finds nothing to remove (P19).
            self.append(Entry::Released { run: id, execution }, now, out);
            let claim = AttemptId { run: id, execution: files.execution, attempt: files.attempt };
            self.tell(&files.worker, Control::Release { claim }, out);
        }
        if let Some(snapshot) = &files.snapshot {
            self.remove_stale_copies(snapshot, out);
        }
        if let Some(snapshot) = files.snapshot.filter(|_| ephemeral) {
            // Any worker on that Docker Engine can delete the snapshot. If none is live, tell the worker that created
            // the snapshot, which gets the message when it returns.
            let worker = self.slots.beside(&files.engine).next().unwrap_or(&files.worker).clone();
            self.append(Entry::SnapshotDropped { run: id, execution, snapshot: snapshot.clone() }, now, out);
            self.tell(&worker, Control::RemoveSnapshot { snapshot }, out);
        }
    }

    /// Deletes the files that were kept from a failed attempt, because that failure will not be the step's final
    /// outcome.
    pub(super) fn discard_failed_files(&self, key: AttemptKey, out: &mut Decision) {
        let attempt = self.state.attempt(key);
        let is_kept = self.state.runs[&key.run].keeps_failures_for_people(key.step);
        let failed = attempt.result().filter(|result| !result.outcome.is_passed() && !is_kept);
        if let (Some(snapshot), Some(owner)) = (failed.and_then(|result| result.snapshot.clone()), &attempt.owner) {
            self.tell(owner, Control::RemoveSnapshot { snapshot }, out);
        }
    }

    /// Tells a worker to remove the containers that it has kept for child steps (`parked`), if no step will use them.
    /// An earlier `release` command may have been lost in a worker restart, or the run may no longer be in memory.
    pub(super) fn release_unneeded(&self, sender: Sender, parked: &[AttemptId], out: &mut Decision) {
        for claim in parked {
            if !self.is_needed(sender, claim) {
                Self::reply(sender, Control::Release { claim: claim.clone() }, out);
            }
        }
    }

    fn is_needed(&self, sender: Sender, claim: &AttemptId) -> bool {
        let Some(key) = self.state.key(claim) else { return false };
        let attempt = self.state.attempt(key);
        if attempt.end.is_none() {
            // Keep the container unless another worker owns the attempt. The attempt's `finished` event is still on its
            // way.
            return attempt.owner.as_ref().is_none_or(|owner| owner == sender.worker);
        }
        let run = &self.state.runs[&key.run];
        // Treat the container as needed even if a child step has already taken it over. The heartbeat that lists it may
        // be out of date, and a `release` command would also delete the snapshot of these files.
        run.available_files(run.original(key.step)).is_some_and(|files| {
            (files.execution, files.attempt) == (claim.execution, claim.attempt) && files.worker == *sender.worker
        })
    }

    /// The name under which users find an attempt's log. This is the step's name, followed for a rebuild by `~` and a
    /// number.
    pub fn log_name(&self, claim: &AttemptId) -> Option<StepName> {
        let run = self.state.runs.get(&claim.run)?;
        Some(run.log_name(run.find(&claim.execution)?))
    }
}

/// Says what keeps a step from being rebuilt, as the predicate of a sentence about the step.
fn why_not_rebuilt(run: &Run, step: usize) -> Option<&'static str> {
    let planned = run.planned(step);
    if !run.steps[step].has_passed() {
        Some("did not pass") // its failure may not be reproducible
    } else if planned.runs_once() {
        Some(if planned.spec.exclusive { "is exclusive" } else { "needs an approval" }) // P18
    } else {
        is_of_row(step).then_some("belongs to a row") // P32: the whole row is restarted instead
    }
}
