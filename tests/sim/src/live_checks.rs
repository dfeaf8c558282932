//! Checks that run while a schedule runs: each message that reaches a queue is compared with what is saved, and
//! each journal entry with the messages so far.
//!
//! Some broken rules can only be seen at this moment, because another rule repairs the result later.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use longshore_core::journal::{End, Entry};
use longshore_protocol::broker::Outgoing;
use longshore_protocol::control::{Control, ControlMessage};
use longshore_protocol::event::{AttemptId, AttemptResult, Event, EventMessage, Hello};
use longshore_protocol::heartbeat::HeartbeatMessage;
use longshore_protocol::job::Job;
use longshore_protocol::{Attempt, ExecutionId, Incarnation, Outcome, RunId, WorkerId, wire};
use tokio::time::Instant;

type Key = (ExecutionId, Attempt);

/// A broken rule, in words.
pub type Violation = String;

/// Everything that was published and saved so far, as far as the checks need it.
#[derive(Default)]
pub struct LiveChecks {
    joined: BTreeMap<WorkerId, Incarnation>,
    /// When a worker joined, or its last heartbeat reached the queue.
    heard: BTreeMap<WorkerId, Instant>,
    /// How long each worker had been silent when each of the last two ticks reached the queue. The coordinator counts
    /// silence in ticks, and when it handles a tick it has not yet seen the messages queued after that tick. Two ticks
    /// are kept, because the next tick may be published before the journal entry caused by the previous one is saved.
    silent: [BTreeMap<WorkerId, Duration>; 2],
    /// These three sets hold the attempts whose dispatch, whose end, and whose end of log have been saved.
    dispatched: BTreeSet<Key>,
    ended: BTreeSet<Key>,
    closed: BTreeSet<Key>,
    passed: usize,
    /// The saved owner of each attempt.
    owners: BTreeMap<Key, WorkerId>,
    /// Attempts whose job reached a queue.
    queued: BTreeSet<Key>,
    /// Attempts that a worker has reported as accepted.
    accepted: BTreeSet<Key>,
    /// Attempts whose job message was acknowledged to the broker.
    acked: BTreeSet<Key>,
    /// Attempts that a worker reported as finished.
    finished: BTreeSet<(WorkerId, Key)>,
    /// Attempts that the coordinator declared lost because their owner did not hold them.
    not_held: BTreeSet<(WorkerId, Key)>,
    /// Runs with a saved outcome.
    settled_runs: BTreeSet<RunId>,
    /// The steps of each open row, by its first step.
    open_rows: BTreeMap<ExecutionId, Vec<ExecutionId>>,
    /// The steps of rows with saved results.
    of_closed_rows: BTreeSet<ExecutionId>,
    /// The highest epoch whose control messages each worker executed.
    obeyed: BTreeMap<usize, u64>,
    /// The versions of each worker's lists that a leader has acknowledged.
    listed: Vec<(WorkerId, Incarnation, u64)>,
}

impl LiveChecks {
    /// Checks a message that reached a queue. P3: it must not report what is not saved.
    pub fn published(&mut self, message: &Outgoing) -> Vec<Violation> {
        match message.to.exchange.rsplit('.').next() {
            Some("heartbeats") => self.heartbeat(&message.body).into_iter().collect(),
            Some("jobs") => self.job(&message.body).into_iter().collect(),
            Some("events") => {
                let events = wire::decode_all::<EventMessage>(&message.body).unwrap_or_default();
                events.into_iter().filter_map(|event| self.event(event)).collect()
            }
            Some("control") => {
                let messages = wire::decode_all::<ControlMessage>(&message.body).unwrap_or_default();
                messages.into_iter().filter_map(|message| self.control(message)).collect()
            }
            _ => Vec::new(),
        }
    }

    fn heartbeat(&mut self, body: &[u8]) -> Option<Violation> {
        match wire::decode(body) {
            Ok(HeartbeatMessage::Heartbeat(heartbeat)) => {
                self.accepted.extend(heartbeat.attempts.iter().map(|record| key(&record.claim)));
                // A worker that has not joined yet has no lease.
                if self.joined.get(&heartbeat.worker) == Some(&heartbeat.incarnation) {
                    self.heard.insert(heartbeat.worker.clone(), Instant::now());
                }
                let since = heartbeat.inventory?.since?;
                if !self.listed.contains(&(heartbeat.worker.clone(), heartbeat.incarnation, since)) {
                    return Some(format!("{} sends changes of lists that no leader has (P7)", heartbeat.worker));
                }
            }
            Ok(HeartbeatMessage::Tick { .. }) => {
                let silent = self.heard.iter().map(|(worker, heard)| (worker.clone(), heard.elapsed())).collect();
                self.silent = [std::mem::take(&mut self.silent[1]), silent];
            }
            Err(_) => {}
        }
        None
    }

    fn job(&mut self, body: &[u8]) -> Option<Violation> {
        let job = wire::decode::<Job>(body).ok()?;
        let key = (job.execution, job.attempt);
        self.queued.insert(key);
        let right = self.dispatched.contains(&key);
        (!right).then(|| format!("{} {} is in a queue, but its dispatch is not saved (P3)", job.step, job.attempt))
    }

    fn event(&mut self, message: EventMessage) -> Option<Violation> {
        match message.event {
            Event::Accepted(claim) => {
                self.accepted.insert(key(&claim));
            }
            Event::Hello(Hello { records, .. }) | Event::Records { records } => {
                self.accepted.extend(records.iter().map(|record| key(&record.claim)));
            }
            Event::Finished(finished) => {
                let attempt = (message.worker, key(&finished.claim));
                let not_held = self.not_held.contains(&attempt);
                self.finished.insert(attempt);
                return not_held
                    .then(|| format!("{:?} was declared lost, but its worker had it (P7, P10)", finished.claim));
            }
            Event::Started(_)
            | Event::Transfer(_)
            | Event::Resolved { .. }
            | Event::Scanned { .. }
            | Event::DatasetChanged { .. } => {}
        }
        None
    }

    fn control(&mut self, message: ControlMessage) -> Option<Violation> {
        if let Control::Listed { version } = message.control {
            self.listed.push((message.worker, message.incarnation, version));
        }
        let Control::Settled { claim } = message.control else { return None };
        // A worker may forget everything of a run that is over, and the ended attempts of a closed row (P32).
        let row_closed = self.of_closed_rows.contains(&claim.execution) && self.ended.contains(&key(&claim));
        let right = self.closed.contains(&key(&claim)) || self.settled_runs.contains(&claim.run) || row_closed;
        (!right).then(|| format!("{claim:?} is reported as settled, but that is not saved (P3)"))
    }

    /// Checks an ack of a job. P4: a worker must have accepted the attempt, unless there is `another` job of the same
    /// attempt. A `redelivered` job may be acked because of the record of the first delivery.
    pub fn acked(&mut self, body: &[u8], redelivered: bool, another: impl FnOnce(&Job) -> bool) -> Option<Violation> {
        let job = wire::decode::<Job>(body).ok()?;
        let key = (job.execution, job.attempt);
        let unaccepted = self.acked.insert(key) && !self.accepted.contains(&key);
        (unaccepted && !redelivered && !another(&job))
            .then(|| format!("{} {} is acked, but no worker has accepted it (P4)", job.step, job.attempt))
    }

    /// Checks that a job's row is deleted from the outbox. P2: the job must be in a queue, or the attempt must have
    /// ended.
    pub fn outbox_row_deleted(&self, claim: &AttemptId) -> Option<Violation> {
        let right = self.queued.contains(&key(claim)) || self.ended.contains(&key(claim));
        (!right).then(|| format!("{claim:?} counts as published, but never was in a queue (P2)"))
    }

    /// Checks a saved journal entry. P8: no lease ends while the coordinator could have heard the worker.
    pub fn saved(&mut self, entry: &Entry, lease: Duration) -> Option<Violation> {
        match entry {
            Entry::Dispatched { execution, attempt, .. } => {
                self.dispatched.insert((*execution, *attempt));
            }
            Entry::LogClosed { execution, attempt, .. } => {
                self.closed.insert((*execution, *attempt));
            }
            Entry::Accepted { execution, attempt, worker, .. } => {
                self.owners.insert((*execution, *attempt), worker.clone());
            }
            Entry::Ended { execution, attempt, end, .. } => return self.attempt_ended((*execution, *attempt), end),
            Entry::RunSettled { run, .. } => {
                self.settled_runs.insert(*run);
            }
            Entry::RowOpened { opened, .. } => {
                let steps: Vec<_> = opened.steps.iter().map(|step| step.execution).collect();
                self.open_rows.insert(*steps.first()?, steps);
            }
            Entry::RowClosed { row, .. } => self.of_closed_rows.extend(self.open_rows.remove(row)?),
            Entry::Joined { worker, incarnation, .. } => {
                self.joined.insert(worker.clone(), *incarnation);
                self.heard.insert(worker.clone(), Instant::now());
            }
            Entry::LeaseEnded { worker, .. } => {
                let silent = self.silent.iter().filter_map(|silent| silent.get(worker)).max()?;
                return (*silent < lease).then(|| {
                    format!("the lease of {worker} ends {} s after its last heartbeat (P8)", silent.as_secs())
                });
            }
            _ => {}
        }
        None
    }

    fn attempt_ended(&mut self, key: Key, end: &End) -> Option<Violation> {
        self.ended.insert(key);
        self.passed += usize::from(matches!(end, End::Finished(AttemptResult { outcome: Outcome::Passed, .. })));
        let not_held = matches!(end, End::Lost { reason } if reason.contains("no longer has it"));
        let owner = self.owners.get(&key).filter(|_| not_held)?.clone();
        let finished = self.finished.contains(&(owner.clone(), key));
        self.not_held.insert((owner, key));
        finished.then(|| format!("{} {} is declared lost, but its worker had it (P7, P10)", key.0, key.1))
    }

    /// Checks that a worker executes a control message of this epoch. P22: it must not be lower than the ones before.
    pub fn obeyed(&mut self, worker: usize, epoch: u64) -> Option<Violation> {
        let highest = self.obeyed.entry(worker).or_default();
        let before = std::mem::replace(highest, (*highest).max(epoch));
        (epoch < before).then(|| format!("worker {worker} obeys epoch {epoch} after {before} (P22)"))
    }

    /// How many attempts have passed.
    pub fn passed(&self) -> usize {
        self.passed
    }

    /// How many workers have joined.
    pub fn joined(&self) -> usize {
        self.joined.len()
    }
}

fn key(claim: &AttemptId) -> Key {
    (claim.execution, claim.attempt)
}
