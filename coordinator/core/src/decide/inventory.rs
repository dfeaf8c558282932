//! Takes in the snapshots and images that a heartbeat lists, whole or as [changes](longshore_protocol::inventory) (P7).

use longshore_protocol::control::Control;
use longshore_protocol::heartbeat::Heartbeat;
use longshore_protocol::inventory::Inventory;
use longshore_protocol::{SnapshotId, WorkerId};

use super::{Core, Decision};
use crate::journal::Millis;
use crate::view::SnapshotView;

/// How many workers are asked for their whole lists in one tick. The longest lists take about 2 ms each, so this leaves
/// most of a new leader's time to results and leases, and a thousand hosts take 16 s.
const LISTS_PER_TICK: u32 = 64;

/// What a heartbeat adds to the leader's knowledge of a worker's lists.
enum News<'a> {
    Whole,
    Changes(&'a Inventory),
    /// The leader holds this version or a later one.
    Nothing,
}

impl Core {
    pub(super) fn note_inventory(&mut self, heartbeat: &Heartbeat, now: Millis, out: &mut Decision) {
        let worker = &heartbeat.worker;
        let status = self.fleet.status(worker);
        let held = status.inventory_version;
        let news = match &heartbeat.inventory {
            Some(inventory) if Some(inventory.version) <= held => News::Nothing,
            None | Some(Inventory { since: None, .. }) => News::Whole,
            Some(inventory) if inventory.since <= held => News::Changes(inventory),
            Some(_) => return self.ask_for_lists(worker, out),
        };
        status.inventory_version = held.max(heartbeat.inventory.as_ref().map(|inventory| inventory.version));
        status.listed_at_ms = now;
        status.lists_asked = None;
        self.note_images(heartbeat, &news);
        self.note_snapshots(heartbeat, &news, out);
        self.stop_awaiting_lists(worker);
        self.acknowledge_lists(heartbeat, out);
    }

    fn note_images(&mut self, Heartbeat { worker, images, pull, .. }: &Heartbeat, news: &News) {
        let tick = self.fleet.tick;
        let hosts = &mut self.fleet.image_hosts;
        match news {
            // A worker before 0.4.0 has no pull policy, and lists no images.
            _ if pull.is_none() => {}
            News::Whole => hosts.listed(worker, images, tick),
            News::Changes(Inventory { images, .. }) => hosts.changed(worker, &images.added, &images.removed, tick),
            News::Nothing => hosts.changed(worker, &[], &[], tick),
        }
    }

    fn note_snapshots(&mut self, Heartbeat { worker, snapshots, .. }: &Heartbeat, news: &News, out: &mut Decision) {
        let new = match news {
            News::Whole => self.fleet.set_snapshots(worker, snapshots),
            News::Changes(Inventory { snapshots, .. }) => {
                self.fleet.change_snapshots(worker, &snapshots.added, &snapshots.removed)
            }
            News::Nothing => self.fleet.change_snapshots(worker, &[], &[]),
        };
        for snapshot in new {
            self.wake_users_of(&snapshot);
            self.remove_stale_copy(worker, &snapshot, out);
        }
    }

    /// Looks again at the steps that may wait because no live worker was known to have a snapshot.
    fn wake_users_of(&mut self, snapshot: &SnapshotId) {
        self.changed.extend(self.fleet.awaited_copies.remove(snapshot).unwrap_or_default());
        let Some(copies) = self.fleet.transfers.get(snapshot).filter(|_| !self.stranded.is_empty()) else { return };
        for &(run, _) in &copies.users {
            self.changed.extend(self.stranded.extract_if((run, 0)..=(run, usize::MAX), |_| true));
        }
    }

    /// Lets a worker leave out what its heartbeat has listed, if that is enough to be worth a message.
    fn acknowledge_lists(&self, heartbeat: &Heartbeat, out: &mut Decision) {
        let Some(Inventory { version, snapshots, images, .. }) = &heartbeat.inventory else { return };
        let entries = heartbeat.snapshots.len() + heartbeat.images.len() + snapshots.len() + images.len();
        if entries > self.config.repeated_entries_max {
            self.tell(&heartbeat.worker, Control::Listed { version: *version }, out);
        }
    }

    /// A worker that gets no turn in this tick is asked at a later heartbeat.
    fn ask_for_lists(&mut self, worker: &WorkerId, out: &mut Decision) {
        let tick = self.fleet.tick;
        let patience = u64::from(self.config.resend_ticks);
        let is_due = self.fleet.status(worker).lists_asked.is_none_or(|then| then + patience <= tick);
        if is_due && self.fleet.lists_asked < LISTS_PER_TICK {
            self.fleet.lists_asked += 1;
            self.fleet.status(worker).lists_asked = Some(tick);
            self.tell(worker, Control::List, out);
        }
    }

    /// Called when this coordinator becomes the leader. No heartbeat has told it yet where copies of snapshots are.
    pub(super) fn await_lists(&mut self) {
        let alive = self.state.workers.iter().filter(|(_, worker)| worker.alive);
        self.fleet.awaited_lists = alive.map(|(id, _)| id.clone()).collect();
    }

    /// Called when a worker has sent its lists, or is lost.
    pub(super) fn stop_awaiting_lists(&mut self, worker: &WorkerId) {
        if self.fleet.awaited_lists.remove(worker) && self.fleet.awaited_lists.is_empty() {
            self.changed.append(&mut self.stranded);
            self.changed.extend(std::mem::take(&mut self.fleet.awaited_copies).into_values().flatten());
        }
    }

    /// Whether a live worker may have copies of snapshots that this leader has not learnt of since it took over.
    pub(super) fn awaits_lists(&self) -> bool {
        !self.fleet.awaited_lists.is_empty()
    }

    /// Whether a snapshot may have copies of which this leader knows nothing yet. Its journal has the copies of an
    /// ephemeral snapshot, but not those that other runs have left of a cached one.
    pub(super) fn awaits_copies_of(&self, snapshot: &SnapshotId) -> bool {
        self.awaits_lists() && snapshot.is_cached()
    }

    /// Describes these snapshots. `None` while a new leader lacks the lists of some live workers.
    pub fn snapshots_named(&self, names: &[SnapshotId]) -> Option<Vec<SnapshotView>> {
        let view = |snapshot: &SnapshotId| {
            let live = self.fleet.listed_by(snapshot).iter().filter(|worker| self.slots.of_worker(worker).is_some());
            let needed = self.needs_snapshot(snapshot);
            SnapshotView { snapshot: snapshot.clone(), workers: live.cloned().collect(), needed }
        };
        (!self.awaits_lists()).then(|| names.iter().map(view).collect())
    }
}
