//! Which workers have which images, and which are pulling one.

use std::collections::{BTreeMap, BTreeSet};

use longshore_protocol::WorkerId;
use longshore_protocol::pull::ImageKey;

/// How long a copy is believed in although heartbeats do not list it. A heartbeat can be older than the news of a copy.
const UNLISTED_TICKS: u64 = 15;

/// After this time an unanswered pull is forgotten, because its request or its answer may be lost.
const PULL_TICKS_MAX: u64 = 600;

/// After this time a worker that could not get an image may be asked again.
const LACKING_TICKS: u64 = 60;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Presence {
    Here,
    Pulling,
    /// The worker could not get the image.
    Lacking,
}

const PRESENCES: [Presence; 3] = [Presence::Here, Presence::Pulling, Presence::Lacking];

#[derive(Debug, Default)]
pub(crate) struct ImageHosts {
    images: BTreeMap<ImageKey, Copies>,
    by_worker: BTreeMap<WorkerId, OwnImages>,
    last_pull_ticks: u64,
}

/// INVARIANT: the worker is in the [`Copies`] of exactly the images that are listed or unconfirmed.
#[derive(Debug, Default)]
struct OwnImages {
    /// What the worker's heartbeats list.
    listed: BTreeSet<ImageKey>,
    /// The images of which there is news from elsewhere. The next heartbeats confirm such news, or let it expire.
    unconfirmed: BTreeSet<ImageKey>,
    /// The number of images that are listed or unconfirmed.
    count: usize,
    /// The number of images that are [`Presence::Pulling`].
    pulls: usize,
}

#[derive(Debug, Default)]
struct Copies {
    /// The workers by their [`Presence`], each with the tick at which that was learnt.
    workers: [BTreeMap<WorkerId, u64>; PRESENCES.len()],
    pull_ticks: Option<u64>,
    /// How many steps have gone to these workers for the image.
    uses: usize,
    /// For a [family](ImageKey::of_family): the layers of the image that was resolved last, and whether it has most
    /// of them in common with the image before.
    layers: Vec<ImageKey>,
    shares_layers: bool,
}

impl Copies {
    fn of(&self, worker: &WorkerId) -> Option<(Presence, u64)> {
        PRESENCES.into_iter().find_map(|presence| Some((presence, *self.workers[presence as usize].get(worker)?)))
    }

    fn remove(&mut self, worker: &WorkerId) -> Option<(Presence, u64)> {
        PRESENCES.into_iter().find_map(|presence| Some((presence, self.workers[presence as usize].remove(worker)?)))
    }
}

impl ImageHosts {
    pub(crate) fn workers(&self, image: ImageKey, wanted: Presence) -> impl Iterator<Item = &WorkerId> {
        self.images.get(&image).into_iter().flat_map(move |copies| copies.workers[wanted as usize].keys())
    }

    /// The workers that have an image, in a circle that begins at the id `first`.
    pub(crate) fn holders_from<'a>(
        &'a self,
        image: ImageKey,
        first: &'a WorkerId,
    ) -> impl Iterator<Item = &'a WorkerId> {
        let holders = self.images.get(&image).map(|copies| &copies.workers[Presence::Here as usize]);
        holders.into_iter().flat_map(move |all| all.range(first..).chain(all.range(..first))).map(|(worker, _)| worker)
    }

    /// How many workers have an image.
    pub(crate) fn copies(&self, image: ImageKey) -> usize {
        self.images.get(&image).map_or(0, |copies| copies.workers[Presence::Here as usize].len())
    }

    pub(crate) fn presence(&self, image: ImageKey, worker: &WorkerId) -> Option<Presence> {
        Some(self.images.get(&image)?.of(worker)?.0)
    }

    pub(crate) fn pulls_of(&self, worker: &WorkerId) -> usize {
        self.by_worker.get(worker).map_or(0, |own| own.pulls)
    }

    pub(crate) fn count_of(&self, worker: &WorkerId) -> usize {
        self.by_worker.get(worker).map_or(0, |own| own.count)
    }

    /// How long the last pull of this image took, or else that of any image.
    pub(crate) fn pull_ticks(&self, image: ImageKey) -> u64 {
        self.images.get(&image).and_then(|copies| copies.pull_ticks).unwrap_or(self.last_pull_ticks)
    }

    pub(crate) fn note_use(&mut self, image: ImageKey) {
        self.images.entry(image).and_modify(|copies| copies.uses += 1);
    }

    pub(crate) fn uses(&self, image: ImageKey) -> usize {
        self.images.get(&image).map_or(0, |copies| copies.uses)
    }

    /// Takes in news of an image that is not from a heartbeat.
    pub(crate) fn set(&mut self, image: ImageKey, worker: &WorkerId, presence: Presence, tick: u64) {
        self.put(image, worker, presence, tick).unconfirmed.insert(image);
    }

    fn put(&mut self, image: ImageKey, worker: &WorkerId, presence: Presence, tick: u64) -> &mut OwnImages {
        let copies = self.images.entry(image).or_default();
        let own = self.by_worker.entry(worker.clone()).or_default();
        let before = copies.remove(worker);
        copies.workers[presence as usize].insert(worker.clone(), tick);
        own.count += usize::from(before.is_none());
        own.pulls += usize::from(presence == Presence::Pulling);
        if let Some((Presence::Pulling, since)) = before {
            own.pulls -= 1;
            if presence == Presence::Here {
                self.last_pull_ticks = *copies.pull_ticks.insert(tick - since);
            }
        }
        own
    }

    /// Learns from a resolved image whether the images of its family have layers in common.
    pub(crate) fn note_layers(&mut self, reference: &str, layers: &[ImageKey], worker: &WorkerId, tick: u64) {
        if layers.is_empty() {
            return;
        }
        let family = ImageKey::of_family(reference);
        self.set(family, worker, Presence::Here, tick);
        let known = self.images.entry(family).or_default();
        if known.layers != layers {
            let common = known.layers.iter().zip(layers).take_while(|(one, other)| one == other).count();
            known.shares_layers = 2 * common >= layers.len();
            known.layers = layers.to_vec();
        }
    }

    /// Whether a host with one image of a family probably has most of the layers of the others.
    pub(crate) fn shares_layers(&self, family: ImageKey) -> bool {
        self.images.get(&family).is_some_and(|known| known.shares_layers)
    }

    /// Takes in a heartbeat's whole list.
    pub(crate) fn listed(&mut self, worker: &WorkerId, images: &[ImageKey], tick: u64) {
        let kept: BTreeSet<ImageKey> = images.iter().copied().collect();
        let known = self.by_worker.get(worker).into_iter();
        let removed: Vec<ImageKey> = known.flat_map(|own| own.listed.difference(&kept)).copied().collect();
        self.changed(worker, images, &removed, tick);
    }

    /// Takes in the changes of a worker's list, at each of its heartbeats.
    pub(crate) fn changed(&mut self, worker: &WorkerId, added: &[ImageKey], removed: &[ImageKey], tick: u64) {
        let own = self.by_worker.entry(worker.clone()).or_default();
        let mut gone: Vec<ImageKey> = removed.iter().copied().filter(|image| own.listed.remove(image)).collect();
        gone.retain(|image| !own.unconfirmed.contains(image));
        let mut here: Vec<ImageKey> = added.iter().copied().filter(|image| own.listed.insert(*image)).collect();
        here.extend(own.unconfirmed.extract_if(.., |image| own.listed.contains(image)));
        let has_expired = |image: &ImageKey| match self.images[image].of(worker) {
            Some((Presence::Here, since)) => tick >= since + UNLISTED_TICKS,
            Some((Presence::Pulling, since)) => tick >= since + PULL_TICKS_MAX,
            Some((Presence::Lacking, since)) => tick >= since + LACKING_TICKS,
            None => true,
        };
        gone.extend(own.unconfirmed.extract_if(.., has_expired));
        for image in gone {
            self.remove(image, worker);
        }
        for image in here {
            self.put(image, worker, Presence::Here, tick);
        }
    }

    /// Called when a worker has restarted or is lost, which also ends its pulls.
    pub(crate) fn forget(&mut self, worker: &WorkerId) {
        let Some(own) = self.by_worker.remove(worker) else { return };
        for image in own.listed.union(&own.unconfirmed) {
            self.remove(*image, worker);
        }
    }

    fn remove(&mut self, image: ImageKey, worker: &WorkerId) {
        let Some(copies) = self.images.get_mut(&image) else { return };
        if let Some((presence, _)) = copies.remove(worker)
            && let Some(own) = self.by_worker.get_mut(worker)
        {
            own.count -= 1;
            own.pulls -= usize::from(presence == Presence::Pulling);
        }
        if copies.workers.iter().all(BTreeMap::is_empty) {
            self.images.remove(&image);
        }
    }
}
