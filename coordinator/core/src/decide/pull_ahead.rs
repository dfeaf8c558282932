//! Lets a busy worker pull the images of upcoming data set rows in advance. The worker then gets those rows when it has
//! a free slot (P32).
//!
//! Only rows of the same run are reordered for these early pulls, so fair shares are unaffected. A worker with no
//! assigned rows takes rows assigned to other workers. A row can be overtaken only a limited number of times.

use longshore_protocol::control::Control;
use longshore_protocol::job::Base;
use longshore_protocol::pull::ImageKey;
use longshore_protocol::{RunId, WorkerId};

use super::placement::Placement;
use super::{Core, Decision};
use crate::fleet::Presence;
use crate::schedule::{Lane, WorkerSlots};
use crate::state::Run;

/// The maximum number of rows per run whose images a worker pulls in advance. A worker pulls for one row per slot, up
/// to this limit, which saves disk space.
const ROWS_AHEAD_MAX: usize = 4;

/// Up to this many rows with the same image stay on one host, for example the repeats of a task or its runs with
/// several models. For more rows, a pull on a second host pays off.
const GROUP_MAX: usize = 16;

/// The maximum number of waiting rows to examine when choosing a row for a worker.
const LOOK_MAX: usize = 256;

impl Core {
    /// Registers a waiting data set row so that its image can be pulled in advance. Retries are ignored, because they
    /// must avoid the previous attempt's host.
    pub(super) fn note_image_of_row(&mut self, id: RunId, index: usize, lane: &Lane) {
        let run = &self.state.runs[&id];
        if matches!(lane, Lane::Able(..)) && run.has_image_of_row(index) && run.steps[index].attempts.is_empty() {
            // P24: prefer a worker on the host that resolved the image, because that host already has the image.
            let mut beside = run.resolved_image(index).into_iter().flat_map(|found| self.slots.beside(&found.engine));
            let resolver = beside.find(|worker| self.could_get(worker, run, index));
            let hosts = self.hosts_with(ImageKey::of(&run.image_name(index).reference), Presence::Here, run, index);
            let worker = resolver.or(hosts.get(index % hosts.len().max(1)).copied()).cloned();
            self.pulls.put(id, index, worker);
        }
    }

    /// Whether a worker is eligible to run a step, ignoring its current load.
    pub(super) fn could_get(&self, worker: &WorkerId, run: &Run, index: usize) -> bool {
        let serves = |slots: &WorkerSlots| slots.slots > 0 && slots.pool == run.planned(index).spec.pool;
        self.slots.of_worker(worker).is_some_and(serves) && self.can_run(worker, self.needs(run, index))
    }

    /// Chooses a row to send to this worker instead of `first`, the row that is next in line. Prefers a row whose image
    /// this worker has pulled in advance, and otherwise takes a row that is assigned to no worker.
    pub(super) fn row_for(&mut self, worker: &WorkerId, id: RunId, first: usize) -> Option<(usize, Base)> {
        let run = &self.state.runs[&id];
        // Dispatch the first row to this worker after all if it has been overtaken too often: once per slot, plus a
        // full group of rows that share an image. By then, the worker that pulled its image is evidently slow.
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

    /// Tells a worker to pull the images of upcoming rows. Called when the worker has started a step. If that step is a
    /// row with its own image, the pull of that image has finished, so the next pulls can begin.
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

    /// Returns the waiting rows that are assigned to the worker `of`, or the unassigned rows if `of` is `None`.
    /// Includes only rows that `worker` could run and that have at least the priority of the row `like`.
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
