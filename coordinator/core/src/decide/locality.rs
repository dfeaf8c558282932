//! Sends sandboxes, templates' builds and rows that name their image to the hosts that have the image
//! (`docs/internals/decisions/images.md`).
//!
//! The first copy goes to the least loaded host. Another host pulls the image if those that have it are crowded, or
//! have been full for as long as a pull takes. No step holds a slot or memory during these pulls.

use std::collections::{BTreeMap, BTreeSet};

use longshore_protocol::capacity::Size;
use longshore_protocol::control::Control;
use longshore_protocol::features::Sandbox;
use longshore_protocol::job::Base;
use longshore_protocol::pull::{ImageKey, ImageRules};
use longshore_protocol::{RunId, WorkerId};

use super::placement::Placement;
use super::ready_step::ready_step;
use super::{Core, Decision};
use crate::fleet::Presence;
use crate::schedule::{Lane, ReadyStep, SAMPLE};
use crate::state::Run;

/// The longest wait for a full host while another has room. A request for a sandbox is refused after 45 s.
const WAIT_TICKS_MAX: u64 = 30;

/// On a busy fleet, a row waits this long for a host with an image that few other rows use.
const RARE_WAIT_TICKS: u64 = 300;

/// From this many uses on, an image is likely to be used again, so a copy that only evens out the load pays off.
const POPULAR_USES: usize = 10;

/// So many waiting steps justify one more pull of their image at the same time.
const STEPS_PER_PULL: usize = 16;

impl Run {
    /// Whether a step belongs to work that brings many images, each for a few steps.
    pub(super) fn seeks_its_image(&self, index: usize) -> bool {
        let is_meant = self.has_image_of_row(index)
            || self.sandbox(index).is_some()
            || self.pipeline.labels.contains_key(Sandbox::TEMPLATE_LABEL);
        is_meant && self.parent(index).is_none() && self.kept_files(index).is_none()
    }

    fn pull_of(&self, index: usize) -> Control {
        let reference = self.image_name(index).reference;
        Control::Resolve { run: self.id, reference, pull: true, images: ImageRules::default() }
    }

    fn sought_image(&self, index: usize) -> String {
        self.build(index).map_or_else(|| self.image_name(index).reference, |build| build.reference(&self.tenant))
    }

    fn image_key(&self, index: usize) -> ImageKey {
        ImageKey::of(&self.sought_image(index))
    }
}

impl Core {
    /// The workers that could run a step, and on which an image has this presence.
    pub(super) fn hosts_with<'a, 'r>(
        &'a self,
        image: ImageKey,
        presence: Presence,
        run: &'r Run,
        index: usize,
    ) -> impl Iterator<Item = &'a WorkerId> + use<'a, 'r> {
        let could_get = self.could_get(run, index);
        self.fleet.image_hosts.workers(image, presence).filter(move |worker| could_get(worker))
    }

    /// The worker that should resolve an image for a step that [seeks it](Run::seeks_its_image). Concurrent requests go
    /// to the same worker, and so share its pull.
    pub(super) fn home_of(&self, image: &str, run: &Run, index: usize) -> Option<&WorkerId> {
        let first = |presence| self.hosts_with(ImageKey::of(image), presence, run, index).next();
        first(Presence::Here).or_else(|| first(Presence::Pulling)).or_else(|| self.next_host(image, run, index))
    }

    /// Places a step on the best host that has its image. `None` if any host is as good.
    pub(super) fn place_beside_image(&self, run: &Run, index: usize, base: &Base) -> Option<Placement> {
        if !run.seeks_its_image(index) || !run.steps[index].attempts.is_empty() {
            return None;
        }
        // Only a tick moves a step that has a lane. Choosing again at its dispatch could go back and forth for ever.
        let worker = match self.ready.lane_of(run.id, index).map(|lane| &**lane) {
            Some(Lane::Worker(_, worker, _)) => Some(worker).filter(|worker| self.could_get(run, index)(worker))?,
            Some(_) => return None,
            None if self.taking_any_host.contains(&(run.id, index)) => return None,
            None => self.best_host(run, index)?,
        };
        Some(Placement::on_worker(&run.planned(index).spec.pool, worker.clone(), base.clone()))
    }

    fn best_host(&self, run: &Run, index: usize) -> Option<&WorkerId> {
        // A host that has a build's base has most of the image's layers.
        let bases =
            run.other_images(index).filter(|_| run.build(index).is_some()).map(|it| ImageKey::of(&it.reference));
        let images = [run.image_key(index)].into_iter().chain(bases);
        let mut samples = images.map(|image| (image, self.sample_with_image(image, run, index)));
        let (image, hosts) = samples.find(|(_, hosts)| !hosts.is_empty())?;
        // If every host has the image, nothing is gained by a choice.
        if self.is_everywhere(image, &hosts, run, index) {
            return None;
        }
        let rank = |worker: &&WorkerId| {
            let backlog = self.backlog(worker, run, index);
            (!self.could_start(worker, run, index, backlog - self.load(worker)), backlog)
        };
        let best = hosts.into_iter().min_by_key(rank)?;
        // An image that cannot be pulled ahead gets to another host only with a step.
        (self.can_pull_ahead(run, index) || self.better_host(best, run, index).is_none()).then_some(best)
    }

    /// Whether all hosts of a step's pool have an image, as far as `sample`, a sample of those that have it, shows.
    fn is_everywhere(&self, image: ImageKey, sample: &BTreeSet<&WorkerId>, run: &Run, index: usize) -> bool {
        let pool = &run.planned(index).spec.pool;
        if sample.len() < SAMPLE {
            let mut open =
                self.slots.able(pool, run.abilities(index, run.pipeline.needs)).filter(|(_, it)| it.slots > 0);
            return open.nth(sample.len()).is_none();
        }
        let hosts = &self.fleet.image_hosts;
        // The copies may be in other pools.
        hosts.copies(image) >= self.slots.of_pool(pool).workers
            && self.sample(run, index).into_iter().all(|worker| hosts.presence(image, worker) == Some(Presence::Here))
    }

    /// Whether a step waits only because of where its image is, and not because the fleet is full.
    pub(crate) fn waits_beside_image(&self, run: &Run, index: usize) -> bool {
        self.beside_images.contains_key(&(run.id, index))
            && self.sample(run, index).into_iter().any(|worker| self.could_start(worker, run, index, 0))
    }

    /// Whether another host is pulling the image of a step that waits for a host.
    pub(super) fn is_spreading(&self, run: &Run, index: usize) -> bool {
        self.beside_images.contains_key(&(run.id, index))
            && self.hosts_with(run.image_key(index), Presence::Pulling, run, index).next().is_some()
    }

    /// A queued job cannot move, and a step must not wait for its image's host behind a long step. A row is queued all
    /// the same if other runs, which queue their jobs in advance, would otherwise take its share.
    pub(super) fn stays_movable(&mut self, lane: &Lane, step: &ReadyStep) -> bool {
        self.beside_images.contains_key(&(step.run, step.step))
            && !self.has_free_slot(lane)
            && !self.is_owed_a_slot(step.run, step.step)
    }

    /// Whether a row goes before a step that waits for any host of its pool, or for the Engine of the row's host.
    fn is_owed_a_slot(&mut self, id: RunId, index: usize) -> bool {
        let run = &self.state.runs[&id];
        let lane = self.ready.lane_of(id, index).filter(|_| run.has_image_of_row(index)).cloned();
        let Some(Lane::Worker(pool, worker, _)) = lane.as_deref() else { return false };
        let engine = self.state.workers[worker].hello.engine.clone();
        let mut rivals = vec![Lane::Pool(pool.clone())];
        rivals.extend(self.ready.able_lanes(pool));
        rivals.extend(self.ready.alike(&Lane::Engine(pool.clone(), engine, Size::NONE)));
        let own = ready_step(run, id, index);
        rivals
            .iter()
            .any(|lane| self.ready.first(lane, &self.shares).is_some_and(|it| self.goes_before(pool, &own, &it)))
    }

    /// Whether rows should take any host, because other runs never leave one idle that could pull their image.
    fn gives_up_image(&mut self, image: ImageKey, steps: &[(RunId, usize)]) -> bool {
        let hosts = &self.fleet.image_hosts;
        // Waiting rows count twice, because more of them are usually not loaded yet.
        let is_popular = 2 * steps.len() + hosts.uses(image) >= POPULAR_USES;
        let patience = if is_popular { hosts.pull_ticks(image).min(WAIT_TICKS_MAX) } else { RARE_WAIT_TICKS };
        self.fleet.tick - self.beside_images[&steps[0]] > patience && self.is_owed_a_slot(steps[0].0, steps[0].1)
    }

    /// Called when a step begins to wait in a lane.
    pub(super) fn note_wait_for_host(&mut self, id: RunId, index: usize, lane: &Lane) {
        if matches!(lane, Lane::Worker(..)) && self.state.runs[&id].seeks_its_image(index) {
            self.beside_images.entry((id, index)).or_insert(self.fleet.tick);
        } else {
            self.beside_images.remove(&(id, index));
        }
    }

    /// Called when a step is sent to a worker, which will then have its image.
    pub(super) fn note_host(&mut self, id: RunId, index: usize, worker: &WorkerId, out: &mut Decision) {
        let run = &self.state.runs[&id];
        if !run.seeks_its_image(index) {
            return;
        }
        let image = run.image_key(index);
        if run.build(index).is_some() {
            self.fleet.image_hosts.set(image, worker, Presence::Here, self.fleet.tick);
        }
        self.fleet.image_hosts.note_use(image);
        if self.beside_images.remove(&(id, index)).is_some() {
            self.spread_image(id, index, worker, 0, out);
        }
    }

    /// On each tick, looks for other hosts for the steps that wait for one that has their image.
    pub(super) fn spread_images(&mut self, out: &mut Decision) {
        self.beside_images.retain(|(id, index), _| self.ready.lane_of(*id, *index).is_some());
        self.taking_any_host.clear();
        let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for &(id, index) in self.beside_images.keys() {
            if let Some(Lane::Worker(_, worker, size)) = self.ready.lane_of(id, index).map(|lane| &**lane) {
                groups
                    .entry((self.state.runs[&id].image_key(index), worker.clone(), *size))
                    .or_default()
                    .push((id, index));
            }
        }
        for ((image, worker, _), steps) in groups {
            let (id, index) = steps[0];
            let gives_up = self.gives_up_image(image, &steps);
            self.taking_any_host.extend(steps.iter().filter(|_| gives_up));
            let run = &self.state.runs[&id];
            if gives_up
                || self
                    .best_host(run, index)
                    .is_none_or(|best| *best != worker && self.could_start(best, run, index, 0))
            {
                for (id, index) in steps {
                    self.leave_lane(id, index);
                    self.changed.insert((id, index));
                }
                continue;
            }
            if self.fleet.tick.is_multiple_of(self.config.resend_ticks.into()) {
                for silent in self.fleet.image_hosts.workers(image, Presence::Pulling) {
                    self.tell(silent, run.pull_of(index), out);
                }
            }
            self.spread_image(id, index, &worker, steps.len(), out);
        }
    }

    /// Has more hosts pull a step's image, if that is better than waiting for `host`.
    fn spread_image(&mut self, id: RunId, index: usize, host: &WorkerId, waiting: usize, out: &mut Decision) {
        let run = &self.state.runs[&id];
        if !self.can_pull_ahead(run, index) || self.is_rate_limited(&run.image_name(index).reference) {
            return;
        }
        let image = run.image_key(index);
        for _ in self.hosts_with(image, Presence::Pulling, run, index).count()..=waiting / STEPS_PER_PULL {
            let Some(other) = self.better_host(host, run, index).cloned() else { return };
            self.fleet.image_hosts.set(image, &other, Presence::Pulling, self.fleet.tick);
            self.tell(&other, run.pull_of(index), out);
        }
    }

    /// A host without the image on which a step would be better off than on `host`.
    fn better_host(&self, host: &WorkerId, run: &Run, index: usize) -> Option<&WorkerId> {
        let image = run.image_key(index);
        let waited = self.beside_images.get(&(run.id, index)).map_or(0, |since| self.fleet.tick - since);
        let is_late = waited > self.fleet.image_hosts.pull_ticks(image).min(WAIT_TICKS_MAX);
        let slots = self.slots.of_worker(host)?.slots;
        let is_rare = run.build(index).is_none() && self.fleet.image_hosts.uses(image) < POPULAR_USES;
        if !is_late && (is_rare || self.load(host) < slots) {
            return None;
        }
        let other = self.next_host(&run.sought_image(index), run, index)?;
        let pulls = self.fleet.image_hosts.pulls_of(other);
        let is_crowded = self.load(host) >= 2 * (self.backlog(other, run, index) + pulls) + slots;
        ((is_late || is_crowded) && self.could_start(other, run, index, pulls)).then_some(other)
    }

    /// The least loaded of the sampled hosts that could run a step, and neither have nor pull an image. A host with
    /// most of the image's layers may be ahead of the others by as many steps as it has slots.
    fn next_host(&self, reference: &str, run: &Run, index: usize) -> Option<&WorkerId> {
        let hosts = &self.fleet.image_hosts;
        let image = ImageKey::of(reference);
        let family = Some(ImageKey::of_family(reference)).filter(|family| hosts.shares_layers(*family));
        let mut sample = self.sample(run, index);
        sample.extend(family.into_iter().flat_map(|family| self.sample_with_image(family, run, index)));
        let able = sample.into_iter().filter_map(|worker| Some((worker, self.slots.of_worker(worker)?))).filter(
            |(worker, slots)| {
                slots.transfers() && hosts.presence(image, worker).is_none_or(|it| it == Presence::Lacking)
            },
        );
        let best = able.min_by_key(|(worker, slots)| {
            let pulls = hosts.pulls_of(worker);
            let is_full = !self.could_start(worker, run, index, pulls);
            let lacks_layers = family.is_some_and(|family| hosts.presence(family, worker).is_none());
            let load = self.backlog(worker, run, index) + pulls + if lacks_layers { slots.slots } else { 0 };
            (is_full, load, hosts.count_of(worker))
        });
        best.map(|(worker, _)| worker)
    }

    fn can_pull_ahead(&self, run: &Run, index: usize) -> bool {
        run.build(index).is_none()
            && self.fleet.image_hosts.workers(run.image_key(index), Presence::Lacking).next().is_none()
    }

    /// Whether a worker has a free slot and the memory for a step, after `before` others of its size.
    pub(super) fn could_start(&self, worker: &WorkerId, run: &Run, index: usize, before: usize) -> bool {
        let size = run.size(index);
        self.slots
            .of_worker(worker)
            .is_some_and(|it| it.spare() > before && it.capacity.admits(it.used + size.times(before), size))
    }

    /// A worker's load, and the steps like this one that wait for it.
    fn backlog(&self, worker: &WorkerId, run: &Run, index: usize) -> usize {
        let lane = Lane::Worker(run.planned(index).spec.pool.clone(), worker.clone(), run.size(index).class());
        self.load(worker) + self.ready.len(&lane)
    }

    /// A worker's steps and sandboxes, including those in its queue.
    fn load(&self, worker: &WorkerId) -> usize {
        self.state.workers[worker].owned.len() + self.slots.of_worker(worker).map_or(0, |slots| slots.queued)
    }
}
