//! One simulated worker: its attempts, the events that it sends about them (P9), and its control messages (P22).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use longshore_protocol::broker::{Broker as _, Outgoing};
use longshore_protocol::control::{Control, ControlMessage};
use longshore_protocol::event::{
    AttemptId, AttemptRecord, AttemptResult, Event, EventMessage, Finished, Phase, Phases, Started, Usage,
};
use longshore_protocol::inventory::InventoryReporter;
use longshore_protocol::output::Offsets;
use longshore_protocol::process::{random, wall_ms};
use longshore_protocol::secret::{PrivateKey, PublicKey};
use longshore_protocol::{Epoch, ImageHash, Incarnation, Outcome, Shard, wire};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio_util::sync::CancellationToken;

use super::hosts::{Host, topology};
use super::step::Step;
use super::{IMAGE, Shared, heartbeat};

/// The pause before a failed publish is repeated. Publishing itself waits for a connection.
const PAUSE: Duration = Duration::from_millis(200);

pub(super) struct Worker {
    pub(super) host: Host,
    pub(super) incarnation: Incarnation,
    pub(super) key: PublicKey,
    pub(super) shared: Arc<Shared>,
    pub(super) state: Mutex<State>,
    pub(super) output_changed: Notify,
    /// All workers that share the consumers of the pool's queues notify this.
    pub(super) slot_freed: Arc<Notify>,
    pub(super) wants_link: CancellationToken,
    /// The leader lacks the lists of snapshots and images, so a heartbeat is sent at once.
    pub(super) lists_wanted: Notify,
    ends_changed: Notify,
    events_queued: Notify,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) steps: BTreeMap<AttemptId, Step>,
    pub(super) last_event: u64,
    pub(super) inventory: InventoryReporter,
    events: Vec<Event>,
    /// The claims that wait until the broker has confirmed `events`.
    waiting: Vec<oneshot::Sender<()>>,
    epoch: Epoch,
    /// The lines of the attempts that were removed from `steps`.
    earlier_lines: u64,
}

impl State {
    pub(super) fn records(&self) -> Vec<AttemptRecord> {
        let record =
            |(claim, step): (&AttemptId, &Step)| AttemptRecord { claim: claim.clone(), phase: step.phase.clone() };
        self.steps.iter().map(record).collect()
    }

    pub(super) fn slots_free(&self, slots: u32) -> u32 {
        self.steps.values().filter(|step| step.has_slot()).fold(slots, |free, _| free.saturating_sub(1))
    }
}

impl Worker {
    pub(super) fn new(host: Host, shared: &Arc<Shared>, slot_freed: &Arc<Notify>) -> Self {
        let worker = Self {
            host,
            incarnation: Incarnation { start: 1, nonce: random() },
            key: PrivateKey::random().public(),
            shared: Arc::clone(shared),
            state: Mutex::default(),
            output_changed: Notify::new(),
            slot_freed: Arc::clone(slot_freed),
            wants_link: CancellationToken::new(),
            lists_wanted: Notify::new(),
            ends_changed: Notify::new(),
            events_queued: Notify::new(),
        };
        worker.report(&mut worker.state.lock(), Event::Hello(heartbeat::hello(&worker)));
        worker
    }

    /// Numbers the queued events, and publishes them in order.
    pub(super) async fn send_events(self: Arc<Self>) {
        let to = topology().events(Shard(0)).address();
        loop {
            self.events_queued.notified().await;
            let mut messages = Vec::new();
            let waiting = {
                let mut state = self.state.lock();
                for event in std::mem::take(&mut state.events) {
                    state.last_event += 1;
                    let (worker, incarnation) = (self.host.id.clone(), self.incarnation);
                    let message = EventMessage { worker, incarnation, number: state.last_event, event };
                    Outgoing::new(to.clone(), wire::encode(&message)).join(&mut messages);
                }
                std::mem::take(&mut state.waiting)
            };
            self.publish(messages).await;
            for claim in waiting {
                // The receiver is gone only if the workers are stopping.
                let _ = claim.send(());
            }
        }
    }

    /// Publishes until the broker confirms.
    pub(super) async fn publish(&self, messages: Vec<Outgoing>) {
        while self.host.broker.publish(messages.clone()).await.is_err() {
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Sends `accepted`, and waits for the broker's confirm (P4).
    pub(super) async fn accept(&self, claim: &AttemptId) {
        let (confirm, confirmed) = oneshot::channel();
        {
            let mut state = self.state.lock();
            state.waiting.push(confirm);
            self.report(&mut state, Event::Accepted(claim.clone()));
        }
        // The sender is dropped only if the workers are stopping.
        let _ = confirmed.await;
    }

    /// Starts an accepted attempt, unless it was cancelled or abandoned meanwhile.
    pub(super) fn start(&self, claim: &AttemptId, dispatched_at_ms: u64) {
        let now = wall_ms();
        let mut state = self.state.lock();
        let Some(step) = state.steps.get_mut(claim).filter(|step| !step.has_ended()) else { return };
        step.start(now);
        self.shared.started.send_modify(|all| *all += 1);
        let has_ended = step.ends_ms().is_some_and(|end| end <= now);
        let container = format!("longshore.{}.{}.{}", self.host.id, claim.execution.to_hex(), claim.attempt);
        let queue_to_start_ms = now.saturating_sub(dispatched_at_ms);
        self.report(
            &mut state,
            Event::Started(Started { claim: claim.clone(), prepare_ms: 1, queue_to_start_ms, container }),
        );
        // As on a real worker, the `started` and the `finished` of a short step share a message.
        if has_ended {
            self.finish(&mut state, claim, Outcome::Passed);
        }
        self.steps_changed();
    }

    /// Ends each step when its time has come.
    pub(super) async fn end_steps(self: Arc<Self>) {
        loop {
            let next = {
                let now = wall_ms();
                let mut state = self.state.lock();
                let ended = state.steps.iter().filter(|(_, step)| step.ends_ms().is_some_and(|end| end <= now));
                for claim in ended.map(|(claim, _)| claim.clone()).collect::<Vec<_>>() {
                    self.finish(&mut state, &claim, Outcome::Passed);
                }
                state.steps.values().filter_map(Step::ends_ms).min()
            };
            sleep_until(next, &self.ends_changed).await;
        }
    }

    /// Handles control messages until the workers stop.
    pub(super) async fn obey(self: Arc<Self>) {
        let mut consumer = self.host.control.lock().await;
        while let Some(Some(delivery)) = self.shared.stop.run_until_cancelled(consumer.next()).await {
            let (messages, unreadable) = wire::decode_some::<ControlMessage>(&delivery.body);
            if let Some(reason) = unreadable {
                eprintln!("  {} cannot read a control message: {reason}", self.host.id);
            }
            for message in messages.into_iter().filter(|message| message.incarnation == self.incarnation) {
                let mut state = self.state.lock();
                if message.epoch >= state.epoch {
                    state.epoch = message.epoch;
                    self.on_control(&mut state, message.control);
                }
            }
            // After a lost acknowledgement the messages come again, and they are idempotent.
            let _ = delivery.ack().await;
        }
    }

    fn on_control(&self, state: &mut State, control: Control) {
        *self.shared.controls.lock().entry(type_of(&control)).or_default() += 1;
        if state.inventory.hear(&control) {
            self.lists_wanted.notify_one();
        }
        match control {
            Control::Abandon { claim } if self.forget(state, &claim) => _ = self.shared.abandoned.fetch_add(1, Relaxed),
            Control::Settled { claim } if self.forget(state, &claim) => {
                self.shared.settled.send_modify(|all| *all += 1);
            }
            Control::Cancel { claim, by, .. } => self.finish(state, &claim, Outcome::Cancelled { by }),
            Control::Sync => {
                let records = state.records();
                self.report(state, Event::Records { records });
            }
            Control::Resend { claim, stored } => {
                self.change(state, &claim, |step| step.resend(stored.stdout, wall_ms()));
            }
            Control::Stored { claim, stored } => self.change(state, &claim, |step| step.note_stored(stored.stdout)),
            Control::Follow { claim, followed } => self.change(state, &claim, |step| step.is_followed = followed),
            Control::Resolve { run, reference, .. } => {
                let (image, digest, id, layers) = (Some(image()), None, None, Vec::new());
                let resolved =
                    Event::Resolved { run, reference, image, digest, id, pulled: false, layers, rate_limited: false };
                self.report(state, resolved);
            }
            // The other messages concern what a simulated worker never has.
            _ => {}
        }
    }

    pub(super) fn change(&self, state: &mut State, claim: &AttemptId, change: impl FnOnce(&mut Step)) {
        if let Some(step) = state.steps.get_mut(claim) {
            change(step);
            self.steps_changed();
        }
    }

    pub(super) fn open_gate(&self, now: u64) {
        self.state.lock().steps.values_mut().for_each(|step| step.open_gate(now));
        self.steps_changed();
    }

    /// Returns `false` if no step is running.
    pub(super) fn end_one_step(&self) -> bool {
        let mut state = self.state.lock();
        let running = state.steps.iter().find(|(_, step)| step.is_running()).map(|(claim, _)| claim.clone());
        running.inspect(|claim| self.finish(&mut state, claim, Outcome::Passed)).is_some()
    }

    pub(super) fn lines_printed(&self, now: u64) -> u64 {
        let state = self.state.lock();
        state.earlier_lines + state.steps.values().map(|step| step.printed(now)).sum::<u64>()
    }

    fn finish(&self, state: &mut State, claim: &AttemptId, outcome: Outcome) {
        let Some(step) = state.steps.get_mut(claim).filter(|step| !step.has_ended()) else { return };
        let now = wall_ms();
        let result = AttemptResult {
            output: Offsets { stdout: step.stop_printing(now), stderr: 0 },
            phases: Phases { prepare_ms: 1, exec_ms: now.saturating_sub(step.started_ms), snapshot_ms: 0 },
            usage: Some(Usage::default()),
            image: Some(image()),
            ..AttemptResult::bare(outcome)
        };
        let finished = Finished { claim: claim.clone(), result };
        step.phase = Phase::Finished(Box::new(finished.clone()));
        self.report(state, Event::Finished(finished));
        self.steps_changed();
    }

    /// Removes an attempt's record. Returns `false` if there was none.
    fn forget(&self, state: &mut State, claim: &AttemptId) -> bool {
        let Some(step) = state.steps.remove(claim) else { return false };
        state.earlier_lines += step.printed(wall_ms());
        self.slot_freed.notify_waiters();
        true
    }

    fn report(&self, state: &mut State, event: Event) {
        state.events.push(event);
        self.events_queued.notify_one();
    }

    fn steps_changed(&self) {
        self.ends_changed.notify_one();
        self.output_changed.notify_one();
        self.slot_freed.notify_waiters();
    }

    /// This worker's share of a period, so that the fleet's timers do not all fire at once.
    pub(super) fn offset_ms(&self, period_ms: u64) -> u64 {
        period_ms * self.host.index as u64 / self.shared.count as u64
    }
}

fn type_of(control: &Control) -> &'static str {
    match control {
        Control::Abandon { .. } => "abandon",
        Control::Follow { .. } => "follow",
        Control::List => "list",
        Control::Resend { .. } => "resend",
        Control::Resolve { .. } => "resolve",
        Control::Scan { .. } => "scan",
        Control::Settled { .. } => "settled",
        Control::Sync => "sync",
        _ => "other",
    }
}

/// Sleeps until a time of the wall clock, if there is one, or until `changed` is notified.
pub(super) async fn sleep_until(at_ms: Option<u64>, changed: &Notify) {
    match at_ms {
        Some(at_ms) => {
            let left = Duration::from_millis(at_ms.saturating_sub(wall_ms()));
            let _ = tokio::time::timeout(left, changed.notified()).await;
        }
        None => changed.notified().await,
    }
}

/// The content hash of [`IMAGE`].
pub(super) fn image() -> ImageHash {
    ImageHash::of(IMAGE.as_bytes())
}
