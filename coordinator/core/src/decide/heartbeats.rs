//! Handles workers' heartbeats (P7), expires the leases of silent workers (P8), and detects jobs that no worker claims
//! (P6).

use longshore_protocol::capacity::Size;
use longshore_protocol::event::Phase;
use longshore_protocol::heartbeat::Heartbeat;
use longshore_protocol::{Epoch, WorkerId};

use super::{Core, Decision, Fenced, Sender, Start};
use crate::journal::{End, Entry, Millis};
use crate::schedule::Lane;
use crate::state::Ownership;

impl Core {
    pub(super) fn on_heartbeat(&mut self, heartbeat: &Heartbeat, now: Millis, out: &mut Decision) {
        let sender = Sender { worker: &heartbeat.worker, incarnation: heartbeat.incarnation, number: 0 };
        match self.start_of(sender.worker, sender.incarnation) {
            Start::Current => {
                self.on_current_heartbeat(sender, heartbeat, now, out);
                heartbeat.needs_secrets.iter().for_each(|claim| self.grant_secrets(sender, claim, out));
                self.confirm_lease(sender, heartbeat, out); // P18
            }
            Start::New => self.on_early_heartbeat(sender, heartbeat, out),
            Start::Old => out.fenced.push(Fenced::Incarnation),
            Start::Copied => Self::refuse(sender, out),
        }
    }

    /// Handles a heartbeat from a worker whose `hello` is delayed or lost.
    fn on_early_heartbeat(&mut self, sender: Sender, heartbeat: &Heartbeat, out: &mut Decision) {
        let tick = self.fleet.tick;
        let unjoined = self.unjoined(sender);
        unjoined.heartbeat = Some(heartbeat.clone());
        let since = unjoined.since;
        if heartbeat.last_event > 0 && since + u64::from(self.config.resend_ticks) <= tick {
            self.ask_hello(sender, out);
        }
    }

    fn on_current_heartbeat(&mut self, sender: Sender, heartbeat: &Heartbeat, now: Millis, out: &mut Decision) {
        let worker = &self.state.workers[sender.worker];
        let processed = worker.number;
        if !worker.alive {
            self.append(Entry::WorkerReturned { worker: sender.worker.clone() }, now, out);
        }
        if heartbeat.left && !self.state.workers[sender.worker].left {
            self.append(Entry::WorkerLeft { worker: sender.worker.clone() }, now, out);
        }
        self.note_status(sender.worker, heartbeat, now, out);

        // P7: heartbeats can overtake events. Until all events sent before this heartbeat are processed, nothing can be
        // concluded from which attempts the heartbeat lists or omits.
        if heartbeat.last_event <= processed {
            for record in &heartbeat.attempts {
                self.on_record(sender, record, now, out);
            }
            self.end_unlisted(sender, heartbeat.last_event, &heartbeat.attempts, now, out);
            self.release_unneeded(sender, &heartbeat.parked, out);
            return;
        }
        for record in &heartbeat.attempts {
            let ownership = self.state.ownership(sender.worker, &record.claim);
            if matches!(ownership, Ownership::Stale | Ownership::Finished(_)) {
                self.on_record(sender, record, now, out);
            }
        }
        let tick = self.fleet.tick;
        let since = *self.fleet.status(sender.worker).behind_since.get_or_insert(tick);
        if since + u64::from(self.config.resend_ticks) <= tick {
            // P9: ask the worker to resend its state. If its last event was lost, no later event reveals the gap.
            self.ask_sync(sender.worker, out);
        }
    }

    fn note_status(&mut self, worker: &WorkerId, heartbeat: &Heartbeat, now: Millis, out: &mut Decision) {
        // Count by the heartbeat's own phases. A sandbox may have started, and freed its slot, since it was sent.
        let started = heartbeat.attempts.iter().filter(|record| record.phase == Phase::Running);
        let sandboxes =
            started.filter_map(|it| self.state.key(&it.claim)).filter(|key| self.is_live_sandbox(*key)).count();
        let status = self.fleet.heard_now(worker);
        status.slots_free = Some(heartbeat.slots_free);
        status.disk_free_bytes = heartbeat.disk_free_bytes;
        status.full.clone_from(&heartbeat.full);
        status.needs_room.clone_from(&heartbeat.needs_room);
        status.disk_full = heartbeat.disk_full;
        status.draining = heartbeat.draining;
        status.token_refused = heartbeat.token_refused;
        status.spares = heartbeat.spares;
        status.parked = u32::try_from(heartbeat.parked.len()).unwrap_or(u32::MAX);
        let running = heartbeat.attempts.iter().filter(|record| !matches!(record.phase, Phase::Finished(_))).count();
        status.closed = heartbeat.disk_full
            || heartbeat.draining
            || heartbeat.token_refused
            || (heartbeat.slots_free == 0 && running.saturating_sub(sandboxes) < heartbeat.slots as usize);
        self.note_inventory(heartbeat, now, out);
        self.update_slots(worker);
        // P27: if the host is short of disk space, tell it which snapshots to delete.
        self.evict(heartbeat, out);
        if let Some(reason) = self.fleet.unavailable(worker)
            && heartbeat.last_event <= self.state.workers[worker].number
        {
            for key in self.fleet.queues.of_worker(worker) {
                self.job_gone(key, &reason, now, out);
            }
            // Decide again where the steps that are waiting for this worker can run. They need files from its
            // containers, but another host may now have room to rebuild those files.
            self.place_again(&Lane::Worker(heartbeat.pool.clone(), worker.clone(), Size::NONE));
        }
    }

    /// P8: handles a tick, which the coordinator sends to itself through the heartbeat queue. Expires the leases of
    /// silent workers, gives up on jobs that no worker has accepted (P6), and requests missing output.
    pub(super) fn on_tick(&mut self, epoch: Epoch, now: Millis, out: &mut Decision) {
        if epoch != self.epoch {
            return; // sent by an earlier leader
        }
        self.fleet.tick += 1;
        self.fleet.lists_asked = 0;
        let lease = u64::from(self.config.lease_ticks);
        let deadline = u64::from(self.config.accept_deadline_ticks);
        let alive: Vec<WorkerId> =
            self.state.workers.iter().filter(|(_, worker)| worker.alive).map(|(id, _)| id.clone()).collect();
        self.fleet.live_workers = alive.len();
        for worker in alive {
            let slots_free = self.fleet.slots_free(&worker);
            if self.fleet.silence(&worker) >= lease {
                self.fleet.image_hosts.forget(&worker);
                self.end_lease(&worker, now, out);
            } else if slots_free.is_some_and(|free| free > 0) {
                for key in self.fleet.queues.free_tick(&worker, deadline) {
                    self.job_gone(key, "its worker had a free slot and did not claim it", now, out);
                }
            }
        }
        for key in self.fleet.queues.overdue(self.fleet.tick, deadline) {
            self.job_gone(key, "it left its queue and no worker claimed it", now, out);
        }
        self.end_orphans(now, out);
        self.check_due_logs(now, out);
        self.repeat_questions(out);
        self.repeat_scans(out);
        self.spread_images(out);
        self.probe_registries(out);
        self.repeat_transfers(out);
    }

    /// Ends a worker's lease. P8, P11: the worker's attempts are lost, except for its sandboxes (P34), and the jobs in
    /// its queue are dispatched again (P6).
    fn end_lease(&mut self, worker: &WorkerId, now: Millis, out: &mut Decision) {
        let left = self.state.workers[worker].left;
        self.append(Entry::LeaseEnded { worker: worker.clone(), left }, now, out);
        // The worker's images are forgotten, so the leader needs its whole lists if it returns.
        self.fleet.status(worker).inventory_version = None;
        self.stop_awaiting_lists(worker);
        let known = &self.state.workers[worker];
        let owned: Vec<_> = known.owned.keys().copied().filter(|key| !self.is_live_sandbox(*key)).collect();
        let spooled: Vec<_> = known.spooled.keys().copied().collect();
        for key in owned {
            let reason = format!("worker {worker} sent no heartbeat for {} s", self.config.lease_ticks);
            self.end_attempt(key, End::Lost { reason }, now, out);
            self.close_lost_log(key, now, out);
        }
        for key in spooled {
            self.close_lost_log(key, now, out);
        }
        for key in self.fleet.queues.of_worker(worker) {
            self.job_gone(key, "the worker it was sent to was lost", now, out);
        }
        self.end_transfers(worker, "the worker was lost", now, out);
    }
}
