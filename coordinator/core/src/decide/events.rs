//! Handles workers' events. Checks their sequence numbers (P9) and which worker process sent them (P10), records
//! accepted jobs (P5) and results (P11), and drops stale events (P12).

use std::collections::BTreeSet;

use longshore_protocol::WorkerId;
use longshore_protocol::control::Control;
use longshore_protocol::event::{
    AttemptId, AttemptRecord, AttemptResult, Event, EventMessage, Finished, Hello, Phase, Started,
};
use longshore_protocol::outcome::{CancelledBy, InfraStage, Outcome};
use longshore_protocol::pull::with_digest;

use super::{Core, Decision, Fenced, Sender, Start};
use crate::fleet::Unjoined;
use crate::journal::{End, Entry, Millis, ResolvedImage};
use crate::state::{AttemptKey, Ownership};

/// Why a worker with a copied state directory is refused (P10), with a hint.
const COPIED: &str = "another worker with this id began the same start: the state directory was copied. Give this \
                      worker a state directory of its own";

impl Core {
    pub(super) fn on_event(&mut self, message: &EventMessage, now: Millis, out: &mut Decision) {
        let sender = Sender { worker: &message.worker, incarnation: message.incarnation, number: message.number };
        match self.start_of(sender.worker, sender.incarnation) {
            Start::Current => self.on_next_event(sender, &message.event, now, out),
            Start::New => self.on_first_event(sender, &message.event, now, out),
            Start::Old => out.fenced.push(Fenced::Incarnation),
            Start::Copied => Self::refuse(sender, out),
        }
    }

    /// P10: refuses a worker whose state directory was copied from another worker. Both report the same start number,
    /// but different nonces.
    pub(super) fn refuse(sender: Sender, out: &mut Decision) {
        out.fenced.push(Fenced::Incarnation);
        Self::reply(sender, Control::Refused { reason: COPIED.to_owned() }, out);
    }

    fn on_next_event(&mut self, sender: Sender, event: &Event, now: Millis, out: &mut Decision) {
        let last = self.state.workers[sender.worker].number;
        if sender.number <= last {
            out.repeats += 1; // P9
            return;
        }
        let closes_gap = matches!(event, Event::Records { .. });
        if sender.number > last + 1 && !closes_gap {
            self.ask_sync(sender.worker, out);
            return;
        }
        self.append_heard(sender, now, out);
        match event {
            Event::Accepted(claim) => {
                self.on_accepted(sender, claim, now, out);
                self.grant_secrets(sender, claim, out);
            }
            Event::Started(started) => self.on_started(sender, started, now, out),
            Event::Finished(finished) => self.on_finished(sender, finished, now, out),
            Event::Transfer(transfer) => self.on_transfer(sender.worker, transfer, now, out),
            Event::Resolved { run, reference, rate_limited: true, .. } => {
                self.note_presence(sender.worker, reference, false);
                self.on_resolve_refused(sender.worker, *run, reference, out);
            }
            Event::Resolved { run, reference, image, digest, id, pulled, layers, rate_limited: false } => {
                let engine = self.state.workers[sender.worker].hello.engine.clone();
                let found = image.map(|image| ResolvedImage {
                    image,
                    engine,
                    digest: digest.clone(),
                    id: id.clone(),
                    pulled: *pulled,
                });
                if let Some(digest) = digest {
                    self.note_presence(sender.worker, &with_digest(reference, digest), true);
                }
                self.note_presence(sender.worker, reference, found.is_some());
                self.fleet.image_hosts.note_layers(reference, layers, sender.worker, self.fleet.tick);
                self.on_resolved(sender.worker, *run, reference, found.as_ref(), now, out);
            }
            Event::Scanned { dataset, runs, result } => self.on_scanned(sender.worker, dataset, runs, result, now, out),
            Event::DatasetChanged { dataset } => self.on_dataset_changed(sender.worker, dataset, out),
            Event::Records { records } | Event::Hello(Hello { records, .. }) => {
                self.on_all_records(sender, records, now, out);
            }
        }
    }

    fn append_heard(&mut self, sender: Sender, now: Millis, out: &mut Decision) {
        let Sender { worker, incarnation, number } = sender;
        self.append(Entry::EventsProcessed { worker: worker.clone(), incarnation, number }, now, out);
    }

    /// P10: handles the first event of a newly started worker, which should be `hello`. If `hello` was lost, it is
    /// reconstructed from a heartbeat and the worker's response to `sync`.
    fn on_first_event(&mut self, sender: Sender, event: &Event, now: Millis, out: &mut Decision) {
        match event {
            Event::Hello(hello) => self.join(sender, hello, &hello.records, now, out),
            Event::Records { records } => match self.hello_from_heartbeat(sender) {
                Some(hello) => self.join(sender, &hello, records, now, out),
                None => self.ask_hello(sender, out),
            },
            _ => self.ask_hello(sender, out),
        }
    }

    fn join(&mut self, sender: Sender, hello: &Hello, records: &[AttemptRecord], now: Millis, out: &mut Decision) {
        let Sender { worker, incarnation, .. } = sender;
        let hello = Hello { records: Vec::new(), ..hello.clone() };
        self.append(Entry::Joined { worker: worker.clone(), incarnation, hello }, now, out);
        self.append_heard(sender, now, out);
        // P28: withdraw the queued jobs that the worker can no longer run because it has restarted with an older
        // version. If the worker still accepts such a job, its message is rejected as stale.
        for key in self.fleet.queues.of_worker(worker) {
            if !self.can_run(worker, &self.needs(&self.state.runs[&key.run], key.step).at_least()) {
                self.job_gone(key, "its worker was replaced by one that cannot run it", now, out);
            }
        }
        self.on_all_records(sender, records, now, out);
        self.tell_stored_again(worker, out);
        self.end_transfers(worker, "the worker was restarted", now, out);
    }

    fn hello_from_heartbeat(&self, sender: Sender) -> Option<Hello> {
        let unjoined = self.fleet.unjoined.get(sender.worker)?;
        let heartbeat = unjoined.heartbeat.as_ref().filter(|_| unjoined.incarnation == sender.incarnation)?;
        Some(Hello {
            engine: heartbeat.engine.clone(),
            pool: heartbeat.pool.clone(),
            slots: heartbeat.slots,
            version: "unknown".to_owned(),
            host: sender.worker.to_string(),
            transfers: heartbeat.transfers,
            key: heartbeat.key.clone(),
            capabilities: heartbeat.capabilities,
            capacity: heartbeat.capacity,
            orphan_secs: None,
            pull: heartbeat.pull,
            datasets: heartbeat.datasets.clone(),
            records: Vec::new(),
        })
    }

    /// P9: asks the worker to report the state of all its attempts, because an event is missing. Repeats the request
    /// after some ticks.
    pub(super) fn ask_sync(&mut self, worker: &WorkerId, out: &mut Decision) {
        let tick = self.fleet.tick;
        let resend_ticks = self.config.resend_ticks;
        if may_ask(&mut self.fleet.status(worker).sync_asked, tick, resend_ticks) {
            self.tell(worker, Control::Sync, out);
        }
    }

    /// P9: asks a worker to report all its attempts, because its `hello` has not arrived. The `hello` may just be late,
    /// because heartbeats can overtake events.
    pub(super) fn ask_hello(&mut self, sender: Sender, out: &mut Decision) {
        let tick = self.fleet.tick;
        let resend_ticks = self.config.resend_ticks;
        if may_ask(&mut self.unjoined(sender).sync_asked, tick, resend_ticks) {
            Self::reply(sender, Control::Sync, out);
        }
    }

    /// Returns the entry that tracks a worker process whose `hello` has not arrived yet. The entry is replaced if the
    /// worker has restarted since.
    pub(super) fn unjoined(&mut self, sender: Sender) -> &mut Unjoined {
        let since = self.fleet.tick;
        let new = || Unjoined { incarnation: sender.incarnation, heartbeat: None, since, sync_asked: None };
        let unjoined = self.fleet.unjoined.entry(sender.worker.clone()).or_insert_with(new);
        if unjoined.incarnation != sender.incarnation {
            *unjoined = new();
        }
        unjoined
    }

    /// P5: the first worker to claim an attempt becomes its owner. Later claims by other workers are answered with
    /// `abandon`.
    fn on_accepted(&mut self, sender: Sender, claim: &AttemptId, now: Millis, out: &mut Decision) {
        match self.state.ownership(sender.worker, claim) {
            Ownership::Unowned(key) => {
                if self.make_owner(sender, key, now, out) {
                    self.send_go(sender, key, out);
                }
            }
            Ownership::Owner(key) => self.send_go(sender, key, out), // P18: a heartbeat can count as the claim
            Ownership::Finished(key) => self.cancel_second_run(sender, key, out),
            Ownership::Stale | Ownership::Unknown => Self::abandon(sender, claim, Fenced::Accepted, out),
        }
    }

    /// Makes the sender the attempt's owner. A worker whose lease has expired is refused: if that worker is dead,
    /// nothing would ever end the attempt. If the worker is alive, its next heartbeat renews the lease and lists the
    /// attempt (P7).
    fn make_owner(&mut self, sender: Sender, key: AttemptKey, now: Millis, out: &mut Decision) -> bool {
        if !self.state.workers[sender.worker].alive {
            return false;
        }
        let AttemptId { run, execution, attempt } = self.state.attempt_id(key);
        let worker = sender.worker.clone();
        // If the worker reported the attempt in a heartbeat, there is no event number (it is 0). Use the number of the
        // worker's next event, because the heartbeat was sent between the last processed event and that one.
        let number = if sender.number == 0 { self.state.workers[&worker].number + 1 } else { sender.number };
        self.append(Entry::Accepted { run, execution, attempt, worker, number }, now, out);
        true
    }

    fn on_started(&mut self, sender: Sender, started: &Started, now: Millis, out: &mut Decision) {
        let claim = &started.claim;
        let key = match self.state.ownership(sender.worker, claim) {
            Ownership::Unowned(key) if self.make_owner(sender, key, now, out) => key,
            Ownership::Owner(key) => key,
            Ownership::Unowned(_) | Ownership::Finished(_) => return,
            Ownership::Stale | Ownership::Unknown => return Self::abandon(sender, claim, Fenced::Started, out),
        };
        if self.state.attempt(key).started_at.is_none() {
            let AttemptId { run, execution, attempt } = claim.clone();
            let container = started.container.clone();
            self.append(Entry::Started { run, execution, attempt, container }, now, out);
        }
    }

    /// P11: handles a `finished` event. If it comes from the worker that owns the attempt, it determines the attempt's
    /// outcome.
    fn on_finished(&mut self, sender: Sender, finished: &Finished, now: Millis, out: &mut Decision) {
        let claim = &finished.claim;
        match self.state.ownership(sender.worker, claim) {
            Ownership::Unowned(key) => {
                if self.make_owner(sender, key, now, out) {
                    self.end_finished(key, &finished.result, now, out);
                }
            }
            Ownership::Owner(key) => self.end_finished(key, &finished.result, now, out),
            Ownership::Finished(key) => self.repeat_settled(sender, key, out),
            Ownership::Stale => Self::abandon(sender, claim, Fenced::Finished, out),
            Ownership::Unknown => Self::settle_forgotten(sender, claim, Fenced::Finished, out),
        }
    }

    /// P9: handles a worker's complete list of its attempts. An attempt that the worker owns but does not list counts
    /// as lost.
    fn on_all_records(&mut self, sender: Sender, records: &[AttemptRecord], now: Millis, out: &mut Decision) {
        for record in records {
            self.on_record(sender, record, now, out);
        }
        self.end_unlisted(sender, sender.number, records, now, out);
    }

    /// Handles a worker's record of one attempt, from a `hello`, a response to `sync`, or a heartbeat.
    pub(super) fn on_record(&mut self, sender: Sender, record: &AttemptRecord, now: Millis, out: &mut Decision) {
        let claim = &record.claim;
        let finished = match &record.phase {
            Phase::Finished(finished) => Some(&**finished),
            Phase::Preparing | Phase::Running | Phase::Snapshotting => None,
        };
        let key = match self.state.ownership(sender.worker, claim) {
            Ownership::Unowned(key) if self.make_owner(sender, key, now, out) => key,
            Ownership::Unowned(_) => return,
            Ownership::Owner(key) => key,
            Ownership::Finished(key) if finished.is_some() => return self.repeat_settled(sender, key, out),
            Ownership::Finished(key) => return self.cancel_second_run(sender, key, out),
            Ownership::Unknown if finished.is_some() => {
                return Self::settle_forgotten(sender, claim, Fenced::Record, out);
            }
            Ownership::Stale | Ownership::Unknown => return Self::abandon(sender, claim, Fenced::Record, out),
        };
        if let Some(finished) = finished {
            self.end_finished(key, &finished.result, now, out);
        } else if let Some(by) = self.attempt_cancelled_by(key) {
            // Send the cancellation again, because a worker that has restarted no longer knows about it.
            Self::reply(sender, self.cancel_message(key, by), out);
        } else if record.phase == Phase::Preparing {
            // P18: send the permission to start (`go`), because an exclusive attempt might still be waiting for it.
            if sender.number == 0 {
                self.repeat_go(sender, key, now, out);
            } else {
                self.send_go(sender, key, out);
            }
        }
    }

    /// Marks as lost the attempts and unfinished logs that a worker should have but omits from `records`. Those that
    /// the worker got after its event `number` are ignored.
    pub(super) fn end_unlisted(
        &mut self,
        sender: Sender,
        number: u64,
        records: &[AttemptRecord],
        now: Millis,
        out: &mut Decision,
    ) {
        let listed: BTreeSet<AttemptKey> = records.iter().filter_map(|record| self.state.key(&record.claim)).collect();
        let worker = &self.state.workers[sender.worker];
        let missing = |(key, since): (&AttemptKey, &u64)| (*since <= number && !listed.contains(key)).then_some(*key);
        let lost: Vec<AttemptKey> = worker.owned.iter().filter_map(missing).collect();
        let unspooled: Vec<AttemptKey> = worker.spooled.iter().filter_map(missing).collect();
        for key in lost {
            self.end_attempt(key, End::Lost { reason: "its worker no longer has it".to_owned() }, now, out);
            self.close_lost_log(key, now, out);
        }
        for key in unspooled {
            self.close_lost_log(key, now, out);
        }
    }

    /// Writes an attempt's result to the journal. An impossible result is recorded as an `infra` failure instead: a
    /// cancellation that nobody requested, a skip, or a pass without the files that a child step needs.
    fn end_finished(&mut self, key: AttemptKey, result: &AttemptResult, now: Millis, out: &mut Decision) {
        let run = &self.state.runs[&key.run];
        let needed = run.steps[run.original(key.step)].children > 0;
        let fault = match &result.outcome {
            Outcome::Cancelled { .. } if run.cancelled_by(key.step).is_none() && !self.state.attempt(key).detached => {
                Some((InfraStage::Exec, "its worker cancelled it without being asked"))
            }
            Outcome::Skipped { .. } => Some((InfraStage::Exec, "its worker skipped it")),
            Outcome::Passed if result.snapshot.is_none() && !result.parked && needed => {
                Some((InfraStage::Snapshot, "it passed, but its worker kept no files for the next step"))
            }
            _ => None,
        };
        let mut result = result.clone();
        // P32: only a missing output of the row's own steps says something about its answer.
        result.lacks_input_from.take_if(|from| run.steps_of_row(key.step).all(|it| run.planned(it).name != **from));
        if let Some((stage, reason)) = fault {
            result.outcome = Outcome::infra(stage, reason);
        } else if let Some(error) = super::split::disagreement(run, key.step, &result) {
            result.outcome = error;
        } else if let Some(infra) = super::row_restarts::unscored_failure(run, key.step, &result.outcome) {
            result.outcome = infra;
        }
        self.end_attempt(key, End::Finished(result), now, out);
        self.close_complete_log(key, now, out);
    }

    /// Acknowledges again (with `settled`) a result that is already in the journal. Does nothing while the log is still
    /// open, because `settled` makes the worker delete its record of the attempt.
    fn repeat_settled(&self, sender: Sender, key: AttemptKey, out: &mut Decision) {
        if self.state.attempt(key).log.is_some() {
            Self::reply(sender, Control::Settled { claim: self.state.attempt_id(key) }, out);
        }
    }

    /// Cancels an attempt that is running again although its result and log are stored. This happens if the job is
    /// delivered a second time (P3) after the worker has deleted its record. The command is `cancel` rather than
    /// `abandon`, because `abandon` would delete the second run's files, which have the same name as the first run's.
    fn cancel_second_run(&self, sender: Sender, key: AttemptKey, out: &mut Decision) {
        if self.state.attempt(key).log.is_some() {
            let control = Control::Cancel { claim: self.state.attempt_id(key), by: CancelledBy::User, at_once: true };
            Self::reply(sender, control, out);
        }
    }

    /// P12: tells the worker to kill a stale attempt and to report nothing about it.
    fn abandon(sender: Sender, claim: &AttemptId, fenced: Fenced, out: &mut Decision) {
        out.fenced.push(fenced);
        Self::reply(sender, Control::Abandon { claim: claim.clone() }, out);
    }

    /// Acknowledges a result whose run is settled and no longer in memory. The worker missed the `settled` message
    /// while it restarted. The attempt is not abandoned, because its files may be kept for users to inspect.
    fn settle_forgotten(sender: Sender, claim: &AttemptId, fenced: Fenced, out: &mut Decision) {
        out.fenced.push(fenced);
        Self::reply(sender, Control::Settled { claim: claim.clone() }, out);
    }
}

/// Whether to request a sync now: true the first time, and again after `resend_ticks`. Records the time of the request.
fn may_ask(asked: &mut Option<u64>, tick: u64, resend_ticks: u32) -> bool {
    let due = asked.is_none_or(|then| then + u64::from(resend_ticks) <= tick);
    if due {
        *asked = Some(tick);
    }
    due
}
