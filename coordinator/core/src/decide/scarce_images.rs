//! Places steps that use a *scarce* image: an image whose pinned content some host could not get (P24).

use longshore_protocol::WorkerId;
use longshore_protocol::job::Base;

use super::Core;
use super::placement::{Beside, Placement};
use crate::fleet::Copies;
use crate::schedule::WorkerSlots;
use crate::state::{AttemptKey, Run, StartSnapshot};

impl Core {
    /// Narrows a placement to the hosts that have all of a step's scarce images (those that some host could not get).
    /// The snapshot of a control counts as one. If no host has them all, the images are transferred to one host, one
    /// after the other.
    pub(super) fn place_beside_images(&self, run: &Run, index: usize, mut placed: Placement) -> Placement {
        let pool = &run.planned(index).spec.pool;
        for (name, image) in run.scarce_images(index) {
            let narrowed = match &placed {
                Placement::Pool(base) => self.place_on_snapshot(
                    self.needs(run, index),
                    pool,
                    &image,
                    self.engines_with(&image),
                    None,
                    base.clone(),
                ),
                Placement::Beside(beside) => self.place_among(run, index, beside, &image),
                _ => break,
            };
            placed = match narrowed {
                Some(narrowed) => narrowed,
                // Keep the step waiting. The pool has no live workers, and the first worker to return may have the
                // image.
                None if self.slots.of_pool(pool).workers == 0 => Placement::Stranded,
                None if run.may_give_up(index, &name) => Placement::ImageLost(name),
                None => self.place_on_untried_host(run, index, &placed, &image).unwrap_or(placed),
            };
        }
        match (&placed, run.control_snapshot(index)) {
            // P37: a control that cannot get its files is not made, and the row is not scored.
            (Placement::Beside(beside), Some(files)) => {
                let keeps_failing = self.fleet.transfers.get(&files.id).is_some_and(Copies::keeps_failing);
                let narrowed = self.place_among(run, index, beside, &files);
                narrowed.filter(|it| !keeps_failing || matches!(it, Placement::Beside(_))).unwrap_or(placed)
            }
            _ => placed,
        }
    }

    /// Places a step on the workers in `among` that have an image or can fetch it. `None` if the image cannot reach any
    /// of them.
    fn place_among(&self, run: &Run, index: usize, among: &Beside, image: &StartSnapshot) -> Option<Placement> {
        let engines = self.engines_with(image);
        self.narrow(run, index, among, |slots| engines.contains(&slots.engine)).or_else(|| {
            let fetches = |worker: &&WorkerId| self.slots.of_worker(worker).is_some_and(WorkerSlots::transfers);
            let to: Vec<_> = among.workers.iter().filter(fetches).cloned().collect();
            let can_move = self.can_transfer(&run.planned(index).spec.pool, &self.needs(run, index).at_least(), image);
            (can_move && !to.is_empty()).then(|| Placement::Transfer { snapshot: image.id.clone(), to: Some(to) })
        })
    }

    /// Chooses a host for a step when no known copy of its image is reachable. Picks among the hosts that have not yet
    /// failed to get the image: they may be able to pull it by digest, or may have an unreported copy.
    fn place_on_untried_host(
        &self,
        run: &Run,
        index: usize,
        placed: &Placement,
        image: &StartSnapshot,
    ) -> Option<Placement> {
        let lost = &self.fleet.transfers.get(&image.id)?.lost;
        let is_untried = |slots: &WorkerSlots| slots.slots > 0 && !lost.contains(&slots.engine);
        let anywhere = |base: &Base| {
            let pool = &run.planned(index).spec.pool;
            let needs = self.needs(run, index);
            let able =
                self.slots.able(pool, needs.abilities.clone()).filter(|(_, it)| it.meets(&needs) && is_untried(it));
            self.place_on_workers(&needs, pool, able.map(|(worker, _)| worker.clone()).collect(), None, base.clone())
        };
        match placed {
            Placement::Pool(base) => anywhere(base),
            Placement::Beside(beside) => self.narrow(run, index, beside, is_untried),
            _ => None,
        }
    }

    /// Restricts a placement to the workers that satisfy `keep`. `None` if no worker is left.
    fn narrow(&self, run: &Run, index: usize, all: &Beside, keep: impl Fn(&WorkerSlots) -> bool) -> Option<Placement> {
        let mut workers = all.workers.clone();
        workers.retain(|worker| self.slots.of_worker(worker).is_some_and(&keep));
        if workers.len() == all.workers.len() {
            return Some(Placement::Beside(all.clone()));
        }
        let pool = &run.planned(index).spec.pool;
        self.place_on_workers(&self.needs(run, index), pool, workers, all.owner.clone(), all.base.clone())
    }

    /// Records which service images and build base images an attempt could not get on its host.
    pub(super) fn other_images_not_found(&mut self, key: AttemptKey) {
        let run = &self.state.runs[&key.run];
        let attempt = self.state.attempt(key);
        let Some(owner) = &attempt.owner else { return };
        for name in run.lacked_other_images(key.step, attempt) {
            if let Some(image) = run.images[&name].as_snapshot()
                && let Some(copies) = self.fleet.transfers.get_mut(&image.id)
            {
                copies.lost.insert(self.state.workers[owner].hello.engine.clone());
            }
        }
    }
}
