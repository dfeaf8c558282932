//! A busy worker pulls the images of its next rows, and gets those rows when a slot is free (P32).
//!
//! Only rows of the same run are reordered for these early pulls, so fair shares are unaffected. A worker with no
//! assigned rows takes rows assigned to other workers. A row can be overtaken only a limited number of times.

use longshore_protocol::control::Control;
use longshore_protocol::job::Base;
use longshore_protocol::{RunId, WorkerId};

use super::placement::Placement;
use super::{Core, Decision};
use crate::schedule::{Lane, WorkerSlots};
use crate::state::Run;

/// A worker pulls images in advance for one row per slot and run, up to this limit, because the images take disk space.
const ROWS_AHEAD_MAX: usize = 4;

/// Up to this many rows with the same image stay on one host, for example the repeats of a task or its runs with
/// several models. For more rows, a pull on a second host pays off.
const GROUP_MAX: usize = 16;

/// How many waiting rows are examined for one choice.
const LOOK_MAX: usize = 256;

impl Core {
    /// Called when a step has entered a lane. Retries are ignored, because they must avoid the previous attempt's host.
    pub(super) fn note_image_of_row(&mut self, id: RunId, index: usize, lane: &Lane) {
        let run = &self.state.runs[&id];
        if matches!(lane, Lane::Able(..)) && run.has_image_of_row(index) && run.steps[index].attempts.is_empty() {
            // P24: prefer a worker on the host that resolved the image, because that host already has the image.
            let mut beside = run.resolved_image(index).into_iter().flat_map(|found| self.slots.beside(&found.engine));
            let worker = beside.find(|worker| self.could_get(worker, run, index)).cloned();
            self.pulls.put(id, index, worker);
        }
    }

    /// Whether a worker may get a step, however busy it is.
    pub(super) fn could_get(&self, worker: &WorkerId, run: &Run, index: usize) -> bool {
        let serves = |slots: &WorkerSlots| slots.slots > 0 && slots.pool == run.planned(index).spec.pool;
        self.slots.of_worker(worker).is_some_and(serves) && self.can_run(worker, self.needs(run, index))
    }

    /// The row that a worker gets in place of the `first` of a lane: a row assigned to this worker, or else an
    /// unassigned row.
    pub(super) fn row_for(&mut self, worker: &WorkerId, id: RunId, first: usize) -> Option<(usize, Base)> {
        let run = &self.state.runs[&id];
        // After this many turns, every slot has taken a row and a whole group of rows with one image has ended. So the
        // worker that pulled this row's image is slow, and the row stops waiting for it.
        if self.pulls.count_turn(id, first) > self.slots.of_pool(&run.planned(first).spec.pool).slots + GROUP_MAX {
            return None;
        }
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

    /// Called when a worker has started a step. If the step is a row that names its own image, that pull has finished,
    /// and the next pulls can begin.
    pub(super) fn pull_ahead(&mut self, worker: &WorkerId, id: RunId, started: usize, out: &mut Decision) {
        if !self.state.runs[&id].has_image_of_row(started) {
            return;
        }
        let wanted = self.slots.of_worker(worker).map_or(0, |slots| slots.slots.min(ROWS_AHEAD_MAX));
        loop {
            let Some(next) = self.rows_like(None, worker, id, started).next() else { return };
            if self.rows_like(Some(worker), worker, id, started).take_while(|own| *own < next).count() >= wanted {
                return;
            }
            let [had, reference] = [started, next].map(|row| self.state.runs[&id].image_name(row).reference);
            if self.is_rate_limited(&reference) {
                return;
            }
            if reference != had {
                let images = self.state.runs[&id].image_rules(next);
                self.tell(worker, Control::Resolve { run: id, reference, pull: true, images }, out);
            }
            self.pulls.put(id, next, Some(worker.clone()));
            self.assign_group(worker, id, next);
        }
    }

    /// Assigns to a worker the waiting rows that have the same image as the row `like`, until the worker has
    /// [`GROUP_MAX`] rows.
    pub(super) fn assign_group(&mut self, worker: &WorkerId, id: RunId, like: usize) {
        let run = &self.state.runs[&id];
        let room = GROUP_MAX - self.rows_like(Some(worker), worker, id, like).take(GROUP_MAX).count();
        let unassigned = self.rows_like(None, worker, id, like);
        let group = unassigned.filter(|row| run.planned(*row).image == run.planned(like).image);
        for row in group.take(room).collect::<Vec<_>>() {
            self.pulls.put(id, row, Some(worker.clone()));
        }
    }

    /// The next rows assigned to the worker `of`, or the next unassigned rows. Includes only rows that this worker
    /// could run and that are as urgent as `like`.
    fn rows_like(
        &self,
        of: Option<&WorkerId>,
        worker: &WorkerId,
        id: RunId,
        like: usize,
    ) -> impl Iterator<Item = usize> {
        let run = &self.state.runs[&id];
        let rows = self.pulls.rows_of(of, id).take(LOOK_MAX);
        rows.filter(move |row| {
            run.planned(*row).priority >= run.planned(like).priority && self.could_get(worker, run, *row)
        })
    }
}
