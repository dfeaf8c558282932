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

#[derive(Debug, Default)]
pub(crate) struct ImageHosts {
    images: BTreeMap<ImageKey, Copies>,
    /// INVARIANT: the exact reverse of `images`.
    by_worker: BTreeMap<WorkerId, BTreeSet<ImageKey>>,
    /// The number of each worker's images that are [`Presence::Pulling`].
    pulls: BTreeMap<WorkerId, usize>,
    last_pull_ticks: u64,
}

#[derive(Debug, Default)]
struct Copies {
    /// Each with the tick at which that was learnt.
    workers: BTreeMap<WorkerId, (Presence, u64)>,
    pull_ticks: Option<u64>,
    /// How many steps have gone to these workers for the image.
    uses: usize,
    /// For a [family](ImageKey::of_family): the layers of the image that was resolved last, and whether it has most
    /// of them in common with the image before.
    layers: Vec<ImageKey>,
    shares_layers: bool,
}

impl ImageHosts {
    pub(crate) fn workers(&self, image: ImageKey, wanted: Presence) -> impl Iterator<Item = &WorkerId> {
        let all = self.images.get(&image).into_iter().flat_map(|copies| &copies.workers);
        all.filter(move |(_, (presence, _))| *presence == wanted).map(|(worker, _)| worker)
    }

    pub(crate) fn presence(&self, image: ImageKey, worker: &WorkerId) -> Option<Presence> {
        Some(self.images.get(&image)?.workers.get(worker)?.0)
    }

    pub(crate) fn pulls_of(&self, worker: &WorkerId) -> usize {
        self.pulls.get(worker).copied().unwrap_or(0)
    }

    pub(crate) fn count_of(&self, worker: &WorkerId) -> usize {
        self.by_worker.get(worker).map_or(0, BTreeSet::len)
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

    pub(crate) fn set(&mut self, image: ImageKey, worker: &WorkerId, presence: Presence, tick: u64) {
        let copies = self.images.entry(image).or_default();
        let pulls = self.pulls.entry(worker.clone()).or_default();
        *pulls += usize::from(presence == Presence::Pulling);
        if let Some((Presence::Pulling, since)) = copies.workers.insert(worker.clone(), (presence, tick)) {
            *pulls -= 1;
            if presence == Presence::Here {
                self.last_pull_ticks = *copies.pull_ticks.insert(tick - since);
            }
        }
        self.by_worker.entry(worker.clone()).or_default().insert(image);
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

    /// Takes in a heartbeat's list.
    pub(crate) fn listed(&mut self, worker: &WorkerId, images: &[ImageKey], tick: u64) {
        for image in images {
            self.set(*image, worker, Presence::Here, tick);
        }
        self.retain(worker, |presence, since| match presence {
            Presence::Here => tick < since + UNLISTED_TICKS,
            Presence::Pulling => tick < since + PULL_TICKS_MAX,
            Presence::Lacking => tick < since + LACKING_TICKS,
        });
    }

    /// Called when a worker has restarted or is lost, which also ends its pulls.
    pub(crate) fn forget(&mut self, worker: &WorkerId) {
        self.retain(worker, |_, _| false);
    }

    fn retain(&mut self, worker: &WorkerId, keeps: impl Fn(Presence, u64) -> bool) {
        let Some(own) = self.by_worker.get_mut(worker) else { return };
        let mut pulls = 0;
        own.retain(|image| {
            let workers = &mut self.images.entry(*image).or_default().workers;
            let (presence, since) = workers[worker];
            if keeps(presence, since) {
                pulls += usize::from(presence == Presence::Pulling);
                return true;
            }
            workers.remove(worker);
            if workers.is_empty() {
                self.images.remove(image);
            }
            false
        });
        self.pulls.insert(worker.clone(), pulls);
    }
}
