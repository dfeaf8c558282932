//! The files of steps, and which steps still need them (P19, P20).

use longshore_pipeline::SnapshotRule;
use longshore_protocol::event::AttemptResult;
use longshore_protocol::{Attempt, EngineId, ExecutionId, Fence, ImageHash, RunId, SnapshotId, WorkerId};

use super::check::{Checked, ensure};
use super::steps::{is_of_row, of_rebuild};
use super::{JournalState, Run, Stage, Step};
use crate::journal::{JournaledBase, Millis};

/// The files that a step left behind. They are in a snapshot, in a container that is kept (parked) for a child step, or
/// in both.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct StepFiles {
    /// The execution that wrote the files: the step's own, or a rebuild's.
    pub(crate) execution: ExecutionId,
    pub(crate) attempt: Attempt,
    pub(crate) snapshot: Option<SnapshotId>,
    /// The container on `worker` that is kept with these files for a child step. Cleared once a child is known to have
    /// taken over the container (P19).
    pub(crate) parked: Option<Parked>,
    /// The base image of the files, if the worker reported it.
    pub(crate) image: Option<ImageHash>,
    /// The size of the layers above the image, as far as it was reported.
    pub(crate) bytes: u64,
    pub(crate) engine: EngineId,
    pub(crate) worker: WorkerId,
    pub(crate) status: FilesStatus,
    /// The attempt did not pass. Its files were committed for a step that runs after a failure, and are never rebuilt.
    pub(crate) failed: bool,
}

/// A container that is kept for a child step to reuse. Holds the container's name if the worker reported it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Parked(pub(crate) Option<String>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FilesStatus {
    /// The files exist in at least one place, as far as is known.
    Available,
    /// The files are gone or out of reach, though a step needs them.
    Lost,
    /// The files were removed, because no step needed them any more.
    Dropped,
}

impl StepFiles {
    /// Whether an attempt's `base` refers to exactly these files, rather than to files from an earlier attempt or
    /// rebuild of the same step.
    pub(crate) fn is_base(&self, base: Option<&JournaledBase>) -> bool {
        match base {
            Some(JournaledBase::Parent { execution, attempt, .. }) => {
                (self.execution, self.attempt) == (*execution, *attempt)
            }
            Some(JournaledBase::Snapshot { id }) => self.snapshot.as_ref() == Some(id),
            Some(JournaledBase::Image { .. }) | None => false,
        }
    }

    /// Records that a child step started in `container`, on the worker that has these files.
    pub(crate) fn child_started_in(&mut self, container: &str) {
        let Some(Parked(Some(parked))) = &self.parked else { return };
        if parked == container {
            self.parked = None; // P19: the child keeps it
        } else if self.snapshot.is_none() {
            // The child could not use its parent's container. So the worker committed the container under this name,
            // and started the child from that snapshot.
            self.snapshot = Some(self.name());
        }
    }

    /// The name of the files' snapshot. If the files are still only in a container, this is the name that their
    /// snapshot would get.
    pub(crate) fn name(&self) -> SnapshotId {
        let fence = || Fence { execution: self.execution, attempt: self.attempt, owner: self.worker.clone() };
        self.snapshot.clone().unwrap_or_else(|| SnapshotId::ephemeral(&fence()))
    }
}

/// The snapshot that a step starts from.
pub(crate) struct StartSnapshot<'a> {
    pub(crate) id: SnapshotId,
    /// The Engine that had the snapshot first.
    pub(crate) home: &'a EngineId,
    pub(crate) bytes: u64,
}

impl Run {
    /// Notes the files that a step's last attempt kept.
    pub(super) fn note_files(&mut self, index: usize, result: &AttemptResult, engine: EngineId, worker: WorkerId) {
        let failed = !result.outcome.is_passed();
        let counts = !failed || (self.pipeline.is_extended && !result.outcome.is_infra());
        if !counts || (result.snapshot.is_none() && !result.parked) {
            return;
        }
        let below =
            self.parent(index).and_then(|parent| self.steps[parent].files.as_ref()).map_or(0, |files| files.bytes);
        let step = &mut self.steps[index];
        let container = step.attempts.last().and_then(|attempt| attempt.container.clone());
        step.files = Some(Box::new(StepFiles {
            execution: step.execution,
            attempt: step.last(),
            snapshot: result.snapshot.clone(),
            parked: result.parked.then_some(Parked(container)),
            image: result.image,
            bytes: below.saturating_add(result.snapshot_bytes.unwrap_or(0)),
            engine,
            worker,
            status: FilesStatus::Available,
            failed,
        }));
    }

    /// The snapshot that a host must have to run a step. This is the parent's committed files, the files that a sandbox
    /// starts from, or an image that hosts cannot pull.
    pub(crate) fn start_snapshot(&self, step: usize) -> Option<StartSnapshot<'_>> {
        if let Some(files) = self.kept_files(step) {
            return Some(StartSnapshot { id: files.snapshot.clone(), home: &files.engine, bytes: files.bytes });
        }
        if let Some(parent) = self.parent(step) {
            let files = self.available_files(parent)?;
            return Some(StartSnapshot { id: files.snapshot.clone()?, home: &files.engine, bytes: files.bytes });
        }
        self.image(step)?.as_snapshot()
    }

    /// All snapshots that a host needs for a step: the one that it [starts from](Self::start_snapshot), the service
    /// images and build bases that hosts cannot pull, and that of its control.
    pub(crate) fn needed_snapshots(&self, step: usize) -> impl Iterator<Item = StartSnapshot<'_>> {
        let others = self.other_images(step).filter_map(move |name| self.image_named(step, &name)?.as_snapshot());
        self.start_snapshot(step).into_iter().chain(others).chain(self.control_snapshot(step))
    }

    /// Every step that continues with a step's files, including rebuilds.
    pub(crate) fn children_of(&self, step: usize) -> impl Iterator<Item = usize> {
        let dependents = self.dependents(step).flat_map(|after| self.with_rebuilds(after));
        let rows = (!is_of_row(step)).then(|| self.steps.of_rows.keys().copied()).into_iter().flatten();
        dependents.chain(rows).filter(move |child| self.parent(*child) == Some(step))
    }

    pub(crate) fn with_rebuilds(&self, step: usize) -> impl Iterator<Item = usize> {
        std::iter::once(step).chain(self.steps[step].rebuilds.iter().copied())
    }

    /// Whether a step or its rebuild still needs the parent's files, and so is counted in the parent's
    /// `files_needed_by`.
    pub(crate) fn needs_parents_files(&self, step: usize) -> bool {
        self.with_rebuilds(step).any(|one| self.steps[one].needs_parent)
    }

    /// The rebuild of a step's files that is in progress, if any.
    pub(crate) fn open_rebuild(&self, step: usize) -> Option<usize> {
        let last = *self.steps[step].rebuilds.last()?;
        (self.steps[last].stage != Stage::Settled).then_some(last)
    }

    pub(crate) fn available_files(&self, step: usize) -> Option<&StepFiles> {
        self.steps[step].files.as_deref().filter(|files| files.status == FilesStatus::Available)
    }

    /// Whether a step's files are needed only by its children, and are neither cached nor kept for users to inspect.
    pub(crate) fn has_ephemeral_files(&self, step: usize) -> bool {
        let planned = self.planned(step);
        let failed = self.steps[step].files.as_ref().is_some_and(|files| files.failed);
        if failed {
            return !self.keeps_failures_for_people(step);
        }
        planned.cached.is_none() && planned.snapshot == SnapshotRule::Auto
    }

    /// Whether the snapshot of a failed attempt outlives the run.
    pub(crate) fn keeps_failures_for_people(&self, step: usize) -> bool {
        let planned = self.planned(step);
        planned.cached.is_none() && planned.snapshot == SnapshotRule::Always
    }

    /// Records that a step no longer needs its parent's files, and repeats this for each ancestor. A finished step
    /// stops needing its parent's files once its own files are in a snapshot or are unneeded. So in a chain of steps,
    /// each snapshot is kept until the next one exists, which keeps rebuilds short.
    pub(crate) fn release_ancestors(&mut self, step: usize) {
        let mut at = Some(step);
        while let Some(step) = at {
            let committed = self.available_files(step).is_some_and(|files| files.snapshot.is_some());
            let settled = |one: &usize| self.steps[*one].stage == Stage::Settled;
            if !settled(&step) || (self.steps[step].files_needed_by > 0 && !committed) {
                return;
            }
            let counted = |one: &usize| self.steps[*one].needs_parent && settled(one);
            let done: Vec<usize> = self.with_rebuilds(step).filter(counted).collect();
            at = self.parent(step).filter(|_| !done.is_empty());
            for one in done {
                self.steps[one].needs_parent = false;
                if let Some(parent) = at {
                    self.steps[parent].files_needed_by -= 1;
                }
            }
        }
    }
}

impl JournalState {
    pub(super) fn snapshot_dropped(&mut self, run: RunId, execution: ExecutionId) -> Checked {
        let (run, index) = self.of(run, execution)?;
        ensure(run.has_ephemeral_files(index), "the snapshot outlives the run")?;
        let files = Self::unneeded(&mut run.steps[index])?;
        ensure(files.snapshot.is_some(), "the files were never committed")?;
        files.status = FilesStatus::Dropped;
        Ok(())
    }

    pub(super) fn released(&mut self, run: RunId, execution: ExecutionId) -> Checked {
        let (run, index) = self.of(run, execution)?;
        let files = Self::unneeded(&mut run.steps[index])?;
        ensure(files.parked.take().is_some(), "its container is not parked")?;
        if files.snapshot.is_none() {
            files.status = FilesStatus::Dropped;
        }
        Ok(())
    }

    /// Returns a step's files so that they can be marked as removed. Fails if another step might still need them.
    fn unneeded(step: &mut Step) -> Result<&mut StepFiles, &'static str> {
        ensure(step.files_needed_by == 0, "another step may still need the files")?;
        let files = step.files.as_mut().ok_or("the step has no files")?;
        ensure(files.status == FilesStatus::Available, "the files are gone already")?;
        Ok(files)
    }

    pub(super) fn files_lost(&mut self, run: RunId, execution: ExecutionId, reason: &str) -> Checked {
        let (run, index) = self.of(run, execution)?;
        let step = &mut run.steps[index];
        ensure(step.children > 0, "no step needs the files")?;
        let files = step.files.as_mut().ok_or("the step has no files")?;
        ensure(files.status == FilesStatus::Available, "the files are gone already")?;
        files.status = FilesStatus::Lost;
        files.parked = None;
        step.lost_because = Some(reason.to_owned());
        // Mark the parent's files as needed again, for the rebuild. The step had stopped needing them when its own
        // snapshot was made.
        if !run.needs_parents_files(index)
            && let Some(parent) = run.parent(index)
        {
            run.steps[index].needs_parent = true;
            run.steps[parent].files_needed_by += 1;
        }
        Ok(())
    }

    /// P20: adds a hidden step that rebuilds a step's lost files, with an execution of its own.
    pub(super) fn rebuild_started(
        &mut self,
        run: RunId,
        execution: ExecutionId,
        rebuild: ExecutionId,
        at: Millis,
    ) -> Checked {
        let (run, index) = self.of(run, execution)?;
        let step = &run.steps[index];
        ensure(step.rebuild_of.is_none(), "a rebuild is not rebuilt itself")?;
        ensure(step.has_passed(), "the step has not passed")?;
        ensure(step.children > 0, "no step needs the files")?;
        ensure(run.available_files(index).is_none(), "the files are available")?;
        ensure(!step.rebuild_failed, "a rebuild of it failed")?;
        ensure(run.open_rebuild(index).is_none(), "a rebuild of it is under way")?;
        let n = u32::try_from(step.rebuilds.len() + 1).map_err(|_| "rebuilds are counted in 32 bits")?;
        ensure(rebuild == ExecutionId::of_rebuild(execution, n), "its execution must follow from the step's")?;
        let hidden = if is_of_row(index) { of_rebuild(index, n as usize) } else { Some(run.steps.listed.len()) };
        let hidden = hidden.ok_or("a row has too many rebuilds")?;
        let lost_because = run.steps[index].lost_because.take();
        let step = Step { lost_because, ready_at: at, ..Step::new(rebuild, 0, 0, Some(index)) };
        if is_of_row(index) {
            run.steps.of_rows.insert(hidden, step);
            run.rows.executions.insert(rebuild, hidden);
        } else {
            run.steps.listed.push(step);
            run.executions.insert(rebuild);
            run.hidden += 1;
        }
        run.steps[index].rebuilds.push(hidden);
        run.rebuilds_open += 1;
        if let Some(parent) = run.parent(hidden) {
            run.steps[parent].children += 1;
            run.steps[parent].files_needed_by += 1;
        }
        Ok(())
    }
}
