//! The state that is not in the journal: how many ticks each worker has been silent (P8), what heartbeats report, and
//! how much output is stored.
//!
//! Losing this data at any moment is safe: a new leader starts without it. Every decision that is based on this data is
//! recorded as a journal entry.

mod datasets;
mod image_hosts;
mod logs;
mod queues;
mod snapshots;
mod transfers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use longshore_protocol::event::AttemptId;
use longshore_protocol::heartbeat::Heartbeat;
use longshore_protocol::{DatasetName, ImageHash, Incarnation, RunId, SnapshotId, WorkerId};

pub(crate) use self::datasets::Scan;
pub(crate) use self::image_hosts::{ImageHosts, Presence};
pub(crate) use self::logs::{Logs, StoredNotice};
pub(crate) use self::queues::Queues;
pub(crate) use self::transfers::{Copies, Transfers};
use super::journal::{ImageName, Millis};

#[derive(Debug, Default)]
pub(crate) struct Fleet {
    /// The number of ticks (the coordinator's once-a-second messages to itself) that came back through the broker since
    /// this coordinator became the leader. All times in this module are measured in these ticks.
    pub(crate) tick: u64,
    /// How many workers were alive at the last tick, or when the term began.
    pub(crate) live_workers: usize,
    /// The status of each worker. INVARIANT: there is one entry for each worker in the journal's state.
    pub(crate) workers: BTreeMap<WorkerId, WorkerStatus>,
    /// Workers whose heartbeats came before their `hello`.
    pub(crate) unjoined: BTreeMap<WorkerId, Unjoined>,
    pub(crate) queues: Queues,
    pub(crate) logs: Logs,
    pub(crate) transfers: Transfers,
    pub(crate) image_hosts: ImageHosts,
    /// The images for which a large pool was searched lately, each with the tick of the search (P24).
    pub(crate) image_searches: BTreeMap<ImageName, u64>,
    /// The workers that reported a snapshot. INVARIANT: the exact reverse of [`WorkerStatus::snapshots`].
    held_by: snapshots::Holders,
    /// The live workers that have not listed their snapshots since this coordinator took over.
    pub(crate) awaited_lists: BTreeSet<WorkerId>,
    /// The steps whose cache lookups wait until one of those workers has listed a snapshot, or none is left.
    pub(crate) awaited_copies: BTreeMap<SnapshotId, BTreeSet<(RunId, usize)>>,
    /// How many workers were asked for their whole lists in this tick.
    pub(crate) lists_asked: u32,
    /// The ids that have capitals, by their spelling in the names of snapshots.
    pub(crate) by_lower_case: BTreeMap<String, WorkerId>,
    /// For each image reference, the image that it stood for when a step last used it. This helps to guess which hosts
    /// have a step's cached files. INVARIANT: at most [`IMAGES_MAX`] entries.
    images: BTreeMap<String, ImageHash>,
}

/// The maximum number of remembered image hashes, which take a few hundred KiB. When the map is full, it is cleared.
const IMAGES_MAX: usize = 1000;

/// What one worker reported last.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct WorkerStatus {
    /// The tick from which the worker's lease counts: its last heartbeat, or another proof that it is alive.
    pub(crate) heard_at: u64,
    /// The number of free slots. `None` before the first heartbeat.
    pub(crate) slots_free: Option<u32>,
    /// The snapshots on the worker's Engine.
    pub(crate) snapshots: BTreeSet<Arc<SnapshotId>>,
    /// The listed snapshots that the worker was told to remove since its last heartbeat. They are not in `snapshots`.
    removing: BTreeSet<SnapshotId>,
    /// The version of the worker's lists that this leader holds (P7).
    pub(crate) inventory_version: Option<u64>,
    /// The tick at which the worker was asked for its whole lists, if it has not answered.
    pub(crate) lists_asked: Option<u64>,
    /// When the worker listed its snapshots, or 0 if it has not yet.
    pub(crate) listed_at_ms: Millis,
    pub(crate) parked: u32,
    pub(crate) spares: Option<std::num::NonZeroUsize>,
    pub(crate) disk_free_bytes: Option<u64>,
    /// Whether the worker takes no jobs, for example because it is draining or its disk is full.
    pub(crate) closed: bool,
    pub(crate) disk_full: bool,
    /// An operator has drained the worker (P30).
    pub(crate) draining: bool,
    pub(crate) token_refused: bool,
    /// What this leader knows of the worker's data sets (P39). It has not asked about those that are missing here.
    pub(crate) scans: BTreeMap<DatasetName, Scan>,
    /// The attempts whose buffered output has used up the disk space that the worker allows them (P15).
    pub(crate) full: Vec<AttemptId>,
    /// The worker's attempts that wait for memory, CPUs or GPUs.
    pub(crate) needs_room: Vec<AttemptId>,
    /// The tick at which the worker was last asked to send all its attempt records because an event is missing (P9).
    pub(crate) sync_asked: Option<u64>,
    /// The tick since which the worker's heartbeats have referred to an event that the coordinator has not received.
    pub(crate) behind_since: Option<u64>,
}

/// A newly started worker process whose `hello` has not arrived.
#[derive(Debug)]
pub(crate) struct Unjoined {
    pub(crate) incarnation: Incarnation,
    pub(crate) heartbeat: Option<Heartbeat>,
    pub(crate) since: u64,
    pub(crate) sync_asked: Option<u64>,
}

impl Fleet {
    pub(crate) fn joined(&mut self, worker: &WorkerId) {
        self.unjoined.remove(worker);
        self.image_hosts.forget(worker);
        self.set_snapshots(worker, &[]);
        if worker.as_str().bytes().any(|byte| byte.is_ascii_uppercase()) {
            self.by_lower_case.insert(worker.as_str().to_ascii_lowercase(), worker.clone());
        }
        let status = WorkerStatus { heard_at: self.tick, ..WorkerStatus::default() };
        self.workers.insert(worker.clone(), status);
    }

    /// Renews a worker's lease.
    pub(crate) fn heard_now(&mut self, worker: &WorkerId) -> &mut WorkerStatus {
        let tick = self.tick;
        let status = self.status(worker);
        status.heard_at = tick;
        status
    }

    pub(crate) fn status(&mut self, worker: &WorkerId) -> &mut WorkerStatus {
        self.workers.entry(worker.clone()).or_default()
    }

    pub(crate) fn slots_free(&self, worker: &WorkerId) -> Option<u32> {
        self.workers.get(worker)?.slots_free
    }

    /// The reason why a live worker might take no steps for a long time, as a message for the user (P27, P30). Steps
    /// that are waiting for such a worker go to other workers.
    pub(crate) fn unavailable(&self, worker: &WorkerId) -> Option<String> {
        let status = self.workers.get(worker)?;
        if status.disk_full {
            return Some(format!("the disk of worker {worker} is nearly full"));
        }
        if status.token_refused {
            return Some(format!("the token of worker {worker} is refused"));
        }
        status.draining.then(|| format!("worker {worker} is drained"))
    }

    /// Records an image's content, as the last step that started from it reported.
    pub(crate) fn learn_image(&mut self, reference: &str, image: ImageHash) {
        if let Some(known) = self.images.get_mut(reference) {
            *known = image;
            return;
        }
        if self.images.len() == IMAGES_MAX {
            self.images.clear();
        }
        self.images.insert(reference.to_owned(), image);
    }

    /// Returns the full name of a cached snapshot that is based on the image `reference`. The hash of the image's
    /// content is appended to the name if it is known.
    pub(crate) fn cached_name(&self, cached: &SnapshotId, reference: &str) -> SnapshotId {
        self.images.get(reference).map_or_else(|| cached.clone(), |image| cached.on_image(*image))
    }

    /// Whether an attempt's buffered output has used up the disk space that the worker allows it (P15).
    pub(crate) fn is_full(&self, worker: &WorkerId, claim: &AttemptId) -> bool {
        self.workers.get(worker).is_some_and(|status| status.full.contains(claim))
    }

    /// Whether an attempt that a worker has claimed is still waiting for memory, CPUs or GPUs.
    pub(crate) fn needs_room(&self, worker: &WorkerId, claim: &AttemptId) -> bool {
        self.workers.get(worker).is_some_and(|status| status.needs_room.contains(claim))
    }

    /// Ticks since a worker was last heard from.
    pub(crate) fn silence(&self, worker: &WorkerId) -> u64 {
        self.tick - self.workers.get(worker).map_or(0, |status| status.heard_at)
    }
}
