//! Handles the end of a push or a fetch, and snapshot copies that turn out to be missing (P23).

use longshore_protocol::WorkerId;
use longshore_protocol::control::Control;
use longshore_protocol::transfer::{Transfer, TransferEnd, TransferFault};

use super::{Core, Decision};
use crate::journal::{CacheChange, Entry, Millis};
use crate::state::AttemptKey;

impl Core {
    pub(super) fn on_transfer(&mut self, worker: &WorkerId, transfer: &Transfer, now: Millis, out: &mut Decision) {
        let order = self.fleet.transfers.end_order(worker, &transfer.snapshot);
        self.demands.mark_all_changed();
        if transfer.end == TransferEnd::Fetched {
            self.remove_stale_copy(worker, &transfer.snapshot, out);
        }
        // Ignore the report unless this leader requested the transfer. Any other report is a duplicate or was meant for
        // an earlier leader. This leader requests the transfer again if needed.
        if let Some(order) = order {
            self.note_transfer(worker, transfer, &order);
            self.journal_transfer(worker, transfer, now, out);
        }
    }

    fn note_transfer(&mut self, worker: &WorkerId, transfer: &Transfer, order: &Control) {
        if transfer.retried.is_empty() && !matches!(transfer.end, TransferEnd::Failed { .. }) {
            self.fleet.transfers.measured(transfer.bytes, transfer.took_ms);
        }
        let engine = &self.state.workers[worker].hello.engine;
        let Some(copies) = self.fleet.transfers.get_mut(&transfer.snapshot) else { return };
        let (fault, reason) = match &transfer.end {
            TransferEnd::Pushed { .. } => return,
            TransferEnd::Fetched => return copies.arrived(engine),
            TransferEnd::Failed { fault, reason } => (*fault, reason),
        };
        if let Control::Fetch(fetch) = order
            && fetch.from.is_exchanged()
            && fault == TransferFault::CannotFetch
        {
            // Do not count the failure while ordinary layers are still to be tried.
            let is_first = !std::mem::replace(&mut copies.ordinary, true);
            if is_first || copies.pushed.as_ref() != Some(&fetch.from) {
                return;
            }
        }
        match fault {
            TransferFault::NotHere => drop(copies.lost.insert(engine.clone())),
            TransferFault::BaseMissing | TransferFault::BlobLost => {
                // Forget the uploaded snapshot only if the failed fetch used the current upload. Another host may have
                // reported the same failure earlier, and the snapshot may have been uploaded again since.
                let was_current =
                    copies.pushed.take_if(|pushed| matches!(order, Control::Fetch(fetch) if fetch.from == *pushed));
                let needs_base = fault == TransferFault::BaseMissing && !std::mem::replace(&mut copies.whole, true);
                if was_current.is_none() || needs_base {
                    return;
                }
            }
            TransferFault::CannotPush | TransferFault::CannotFetch => {}
        }
        copies.fail(worker, reason.clone(), self.fleet.tick);
    }

    /// Records the snapshot copy that a transfer created. This also runs on journal replay, so a new leader knows the
    /// copies and need not rebuild a snapshot whose original host is lost.
    pub(super) fn note_copy(&mut self, worker: &WorkerId, transfer: &Transfer) {
        let Some(copies) = self.fleet.transfers.get_mut(&transfer.snapshot) else { return };
        match &transfer.end {
            TransferEnd::Pushed { to } => copies.pushed = Some(to.clone()),
            TransferEnd::Fetched => copies.fetched.extend([worker.clone()]),
            TransferEnd::Failed { .. } => {}
        }
    }

    /// Writes a transfer to the journal, with one entry for each run that uses the snapshot.
    fn journal_transfer(&mut self, worker: &WorkerId, transfer: &Transfer, now: Millis, out: &mut Decision) {
        let users = self.fleet.transfers.get(&transfer.snapshot).map(|copies| copies.users.clone());
        for (run, step) in users.unwrap_or_default() {
            if let TransferEnd::Pushed { to } = &transfer.end
                && !transfer.snapshot.is_image()
                && let Some(key) = step.and_then(|step| self.state.runs[&run].cache_key(step))
            {
                out.cache.push((key, CacheChange::Pushed(transfer.snapshot.clone(), to.clone())));
            }
            let execution = step.map(|step| self.state.step(run, step).execution);
            self.append(
                Entry::Transferred { run, execution, worker: worker.clone(), transfer: Box::new(transfer.clone()) },
                now,
                out,
            );
        }
    }

    /// Called when a worker was lost or restarted, so its transfers have failed.
    pub(super) fn end_transfers(&mut self, worker: &WorkerId, reason: &str, now: Millis, out: &mut Decision) {
        let failed = self.fleet.transfers.orders_of(worker).map(|(snapshot, order)| {
            let fault =
                if matches!(order, Control::Push(_)) { TransferFault::CannotPush } else { TransferFault::CannotFetch };
            let end = TransferEnd::Failed { fault, reason: reason.to_owned() };
            Transfer { snapshot: snapshot.clone(), end, bytes: 0, took_ms: 0, retried: Vec::new() }
        });
        for transfer in failed.collect::<Vec<_>>() {
            self.on_transfer(worker, &transfer, now, out);
        }
    }

    /// On each tick, repeats push and fetch commands that may have been lost, and reconsiders transfers because steps
    /// have now waited longer.
    pub(super) fn repeat_transfers(&mut self, out: &mut Decision) {
        for (worker, order) in self.fleet.transfers.overdue(self.fleet.tick, u64::from(self.config.resend_ticks)) {
            self.tell(&worker, order, out);
        }
        self.demands.mark_all_changed();
    }

    /// Records that an attempt has created a snapshot on its host. The name may have been marked as lost there, because
    /// a rebuild of uncached files reuses the lost snapshot's name.
    pub(super) fn copy_committed(&mut self, key: AttemptKey) {
        let attempt = self.state.attempt(key);
        if let (Some(snapshot), Some(owner)) =
            (attempt.result().and_then(|result| result.snapshot.as_ref()), &attempt.owner)
        {
            self.fleet.transfers.found(snapshot, &self.state.workers[owner].hello.engine);
        }
    }

    /// Records that an attempt did not find its snapshot on its host. Returns whether there may be another copy.
    pub(super) fn copy_not_found(&mut self, key: AttemptKey) -> bool {
        let (Some(start), Some(owner)) =
            (self.state.runs[&key.run].start_snapshot(key.step), &self.state.attempt(key).owner)
        else {
            return false;
        };
        let Some(copies) = self.fleet.transfers.get_mut(&start.id) else { return false };
        if copies.lost.insert(self.state.workers[owner].hello.engine.clone()) {
            copies.fail(owner, format!("worker {owner} did not find them"), self.fleet.tick);
        }
        let is_pushed = copies.pushed.is_some() && copies.given_up(self.fleet.tick).is_none();
        is_pushed || !self.engines_with(&start).is_empty() || self.awaits_copies_of(&start.id)
    }
}
