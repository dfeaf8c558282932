//! A busy worker pulls the images of its next rows, and gets those rows when a slot is free (P32).
//!
//! Only the rows of one run change places for that, so fair shares hold. No row waits for a worker: one without rows of its
//! own takes those of others.

use longshore_protocol::control::Control;
use longshore_protocol::job::Base;
use longshore_protocol::{RunId, WorkerId};

use super::placement::Placement;
use super::{Core, Decision};
use crate::schedule::Lane;
use crate::state::{Run, is_of_row};

/// A worker pulls ahead for one row in each slot, up to so many. Their images take room on its disk.
const ROWS_AHEAD_MAX: usize = 4;

/// So many rows with one image stay on one host: the repeats of a task, or its models. More are worth a second pull.
const GROUP_MAX: usize = 16;

/// Waiting rows that one choice looks at.
const LOOK_MAX: usize = 256;

impl Run {
    /// Whether a step is a row's first, and starts from an image that the row names.
    pub(super) fn has_image_of_row(&self, index: usize) -> bool {
        is_of_row(index)
            && self.parent(index).is_none()
            && self.rows.set_of(index).is_some_and(|set| !set.for_each.image_fields.is_empty())
    }
}

impl Core {
    /// A step has entered a lane. A later attempt keeps its place, and avoids the host of the last.
    pub(super) fn note_image_of_row(&mut self, id: RunId, index: usize, lane: &Lane) {
        let run = &self.state.runs[&id];
        if matches!(lane, Lane::Able(..)) && run.has_image_of_row(index) && run.steps[index].attempts.is_empty() {
            // P24: the host that resolved the image has it.
            let beside = run.resolved_image(index).into_iter().flat_map(|found| self.slots.beside(&found.engine));
            let mut serving = beside.filter(|it| self.slots.of_worker(it).is_some_and(|it| it.pool == *lane.pool()));
            self.pulls.put(id, index, serving.next().cloned());
        }
    }

    /// The row that a worker gets in place of the `first` of a lane: one of its own, else one that is nobody's.
    pub(super) fn row_for(&self, worker: &WorkerId, id: RunId, first: usize) -> Option<(usize, Base)> {
        let run = &self.state.runs[&id];
        let turn = |row: usize| (self.ready.lane_of(id, row), run.planned(row).priority);
        let fits = |row: usize| {
            let sized = self.sized(id, row);
            sized.is_none_or(|step| self.fits(worker, Some(&step)) && self.can_run(worker, step.needs))
        };
        let rows = [Some(worker), None].into_iter().flat_map(|of| self.pulls.rows_of(of, id).take(LOOK_MAX));
        rows.filter(|row| turn(*row) == turn(first) && fits(*row)).find_map(|row| match self.place(run, row) {
            Placement::Pool(base) => Some((row, base)),
            _ => None,
        })
    }

    /// A worker got a row. It gets the next ones with the same image too, and once it is full, pulls for further ones.
    pub(super) fn pull_ahead(&mut self, worker: &WorkerId, id: RunId, started: usize, out: &mut Decision) {
        self.assign_group(worker, id, started);
        let Some(slots) = self.slots.of_worker(worker) else { return };
        let size = self.state.runs[&id].size(started);
        // Before that, the rows that it starts need the network.
        if slots.spare() > 0 && slots.capacity.admits(slots.used, size) {
            return;
        }
        let wanted = slots.slots.min(ROWS_AHEAD_MAX);
        while self.pulls.rows_of(Some(worker), id).take(wanted).count() < wanted {
            let Some(next) = self.unassigned(worker, id).next() else { return };
            let reference = self.state.runs[&id].image_name(next).reference;
            self.tell(worker, Control::Resolve { run: id, reference, pull: true }, out);
            self.pulls.put(id, next, Some(worker.clone()));
            self.assign_group(worker, id, next);
        }
    }

    /// Gives a worker the waiting rows that have the image of this one, until it has [`GROUP_MAX`].
    fn assign_group(&mut self, worker: &WorkerId, id: RunId, like: usize) {
        let run = &self.state.runs[&id];
        let room = GROUP_MAX - self.pulls.rows_of(Some(worker), id).take(GROUP_MAX).count();
        let group = self.unassigned(worker, id).filter(|row| run.planned(*row).image == run.planned(like).image);
        for row in group.take(room).collect::<Vec<_>>() {
            self.pulls.put(id, row, Some(worker.clone()));
        }
    }

    /// The next rows of a run for which nobody pulls, and which a worker could get.
    fn unassigned(&self, worker: &WorkerId, id: RunId) -> impl Iterator<Item = usize> {
        let (run, pool) = (&self.state.runs[&id], self.slots.of_worker(worker).map(|slots| &slots.pool));
        let rows = self.pulls.rows_of(None, id).take(LOOK_MAX);
        rows.filter(move |row| {
            Some(&run.planned(*row).spec.pool) == pool && self.can_run(worker, self.needs(run, *row))
        })
    }
}
