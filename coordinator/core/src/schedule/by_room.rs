//! Finds the workers that have room for a step, without looking at those that are full.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use longshore_protocol::WorkerId;
use longshore_protocol::capacity::Size;

/// Workers in three orders: by their free memory, their free CPUs and their free GPUs, with the most first.
#[derive(Debug, Default)]
pub(super) struct ByRoom([BTreeSet<(Reverse<u64>, WorkerId)>; 3]);

impl ByRoom {
    pub(super) fn insert(&mut self, worker: &WorkerId, room: Size) {
        for (order, free) in self.0.iter_mut().zip(amounts(room)) {
            order.insert((Reverse(free), worker.clone()));
        }
    }

    pub(super) fn remove(&mut self, worker: &WorkerId, room: Size) {
        for (order, free) in self.0.iter_mut().zip(amounts(room)) {
            order.remove(&(Reverse(free), worker.clone()));
        }
    }

    /// Every worker with room for `size`, among some that lack it, and each up to three times.
    ///
    /// Such a worker is in all three orders before those with too little. So reading the orders side by side can stop
    /// as soon as the scarcest resource runs out.
    pub(super) fn candidates(&self, size: Size) -> impl Iterator<Item = &WorkerId> {
        let [memory, cpus, gpus] = [0, 1, 2].map(|resource| {
            let needed = amounts(size)[resource];
            self.0[resource].iter().take_while(move |(Reverse(free), _)| *free >= needed).map(|(_, worker)| worker)
        });
        memory.zip(cpus).zip(gpus).flat_map(|((first, second), third)| [first, second, third])
    }
}

/// Whether `room` has at least `size` of each resource.
pub(super) fn covers(room: Size, size: Size) -> bool {
    amounts(room).into_iter().zip(amounts(size)).all(|(free, needed)| free >= needed)
}

fn amounts(size: Size) -> [u64; 3] {
    [size.memory_bytes, size.millicpus, size.gpus]
}
