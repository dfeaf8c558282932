//! Workers that talk to the core under test: events, heartbeats, and whole attempts at once.

use longshore_core::Decision;
use longshore_core::journal::Input;
use longshore_protocol::capabilities::Capabilities;
use longshore_protocol::capacity::Capacity;
use longshore_protocol::event::{
    AttemptId, AttemptRecord, AttemptResult, Event, EventMessage, Finished, Hello, Started,
};
use longshore_protocol::heartbeat::Heartbeat;
use longshore_protocol::outcome::{InfraCause, InfraStage};
use longshore_protocol::secret::PrivateKey;
use longshore_protocol::{EngineId, Incarnation, Outcome, PoolName, SnapshotId};

use super::messages::{finished, hello, snapshot, worker_id};
use super::test_core::TestCore;

/// The incarnation with which every worker joins.
pub(crate) const FIRST_START: Incarnation = Incarnation { start: 1, nonce: 100 };

/// What a worker says of itself in each message.
pub(super) struct Sender {
    engine: &'static str,
    slots: u32,
    incarnation: Incarnation,
    /// The sequence number of the worker's last event.
    number: u64,
    snapshots: Vec<SnapshotId>,
    parked: Vec<AttemptId>,
}

impl Sender {
    fn new(engine: &'static str, slots: u32, incarnation: Incarnation) -> Self {
        Self { engine, slots, incarnation, number: 0, snapshots: Vec::new(), parked: Vec::new() }
    }
}

/// Methods that start and restart workers.
impl TestCore {
    pub(crate) fn join(&mut self, worker: &'static str, engine: &'static str, slots: u32) -> Decision {
        self.senders.insert(worker, Sender::new(engine, slots, FIRST_START));
        self.event(worker, Event::Hello(hello(engine, slots, Vec::new())))
    }

    /// A worker that can push, fetch and resolve joins, on an Engine of the same name.
    pub(crate) fn join_host(&mut self, worker: &'static str, slots: u32, pool: &str) -> Decision {
        self.senders.insert(worker, Sender::new(worker, slots, FIRST_START));
        let hello = Hello { pool: pool.parse().unwrap(), transfers: true, ..hello(worker, slots, Vec::new()) };
        self.event(worker, Event::Hello(hello))
    }

    /// A worker with all of today's capabilities joins, on an Engine of the same name.
    pub(crate) fn join_newest(&mut self, worker: &'static str, slots: u32) -> Decision {
        self.senders.insert(worker, Sender::new(worker, slots, FIRST_START));
        let capabilities = Capabilities::of_this_version();
        self.event(worker, Event::Hello(Hello { capabilities, ..hello(worker, slots, Vec::new()) }))
    }

    /// Like `join_newest`, but the worker also reports a capacity.
    pub(crate) fn join_sized(&mut self, worker: &'static str, slots: u32, capacity: Capacity) -> Decision {
        self.senders.insert(worker, Sender::new(worker, slots, FIRST_START));
        let capabilities = Capabilities::of_worker(capacity);
        self.event(worker, Event::Hello(Hello { capabilities, capacity, ..hello(worker, slots, Vec::new()) }))
    }

    /// A worker joins with this `hello`, on an Engine of the same name.
    pub(crate) fn join_saying(&mut self, worker: &'static str, hello: Hello) -> Decision {
        self.senders.insert(worker, Sender::new(worker, hello.slots, FIRST_START));
        self.event(worker, Event::Hello(hello))
    }

    /// A worker of 0.2.0 joins.
    pub(crate) fn join_current(&mut self, worker: &'static str, engine: &'static str, slots: u32) -> Decision {
        self.senders.insert(worker, Sender::new(engine, slots, FIRST_START));
        let key = Some(PrivateKey::derive(worker.as_bytes()).public());
        self.event(worker, Event::Hello(Hello { transfers: true, key, ..hello(engine, slots, Vec::new()) }))
    }

    /// A worker with one slot joins another pool.
    pub(crate) fn join_pool(&mut self, worker: &'static str, engine: &'static str, pool: &str) -> Decision {
        self.senders.insert(worker, Sender::new(engine, 1, FIRST_START));
        self.event(worker, Event::Hello(Hello { pool: pool.parse().unwrap(), ..hello(engine, 1, Vec::new()) }))
    }

    /// A worker starts again, and lists these attempts in its `hello`.
    pub(crate) fn restart_worker(&mut self, worker: &'static str, records: Vec<AttemptRecord>) -> Decision {
        let Sender { engine, slots, incarnation, .. } = self.senders[worker];
        let start = incarnation.start + 1;
        let incarnation = Incarnation { start, nonce: start * 100 };
        self.senders.insert(worker, Sender::new(engine, slots, incarnation));
        self.event(worker, Event::Hello(hello(engine, slots, records)))
    }

    /// Continues as a worker that joined in an older journal, where its last event had this number.
    pub(crate) fn resume_worker(&mut self, worker: &'static str, engine: &'static str, slots: u32, number: u64) {
        let known = self.workers();
        assert!(known.iter().any(|known| known.worker == worker_id(worker)), "{worker} never joined");
        self.senders.insert(worker, Sender { number, ..Sender::new(engine, slots, FIRST_START) });
    }
}

/// Methods that deal with one worker message at a time.
impl TestCore {
    pub(crate) fn event(&mut self, worker: &'static str, event: Event) -> Decision {
        let sender = self.senders.get_mut(worker).unwrap();
        sender.number += 1;
        let number = sender.number;
        self.event_numbered(worker, number, event)
    }

    pub(crate) fn event_numbered(&mut self, worker: &'static str, number: u64, event: Event) -> Decision {
        let incarnation = self.senders[worker].incarnation;
        self.input(&Input::Event(EventMessage { worker: worker_id(worker), incarnation, number, event }))
    }

    /// The worker sends an event that never arrives.
    pub(crate) fn lose_event(&mut self, worker: &'static str) {
        self.senders.get_mut(worker).unwrap().number += 1;
    }

    pub(crate) fn heartbeat(&mut self, worker: &'static str, attempts: Vec<AttemptRecord>) -> Decision {
        let heartbeat = self.new_heartbeat(worker, attempts);
        self.input(&Input::Heartbeat(heartbeat))
    }

    /// A heartbeat as the worker would send it now.
    pub(crate) fn new_heartbeat(&self, worker: &'static str, attempts: Vec<AttemptRecord>) -> Heartbeat {
        let sender = &self.senders[worker];
        Heartbeat {
            worker: worker_id(worker),
            incarnation: sender.incarnation,
            engine: EngineId::from(sender.engine),
            pool: PoolName::default(),
            slots: sender.slots,
            slots_free: sender.slots.saturating_sub(u32::try_from(attempts.len()).unwrap()),
            attempts,
            snapshots: sender.snapshots.clone(),
            parked: sender.parked.clone(),
            stamp_ms: 0,
            full: Vec::new(),
            last_event: sender.number,
            spares: None,
            disk_free_bytes: None,
            disk_full: false,
            token_refused: false,
            left: false,
            draining: false,
            evictable: Vec::new(),
            transfers: false,
            capabilities: Capabilities::NONE,
            capacity: Capacity::default(),
            key: None,
            needs_room: Vec::new(),
            datasets: [].into(),
            images: Vec::new(),
            inventory: None,
            needs_secrets: Vec::new(),
            pull: None,
        }
    }

    /// From now on the worker's heartbeats list this snapshot too.
    pub(crate) fn has_snapshot(&mut self, worker: &'static str, snapshot: SnapshotId) {
        self.senders.get_mut(worker).unwrap().snapshots.push(snapshot);
    }

    /// From now on the worker's heartbeats list these parked containers.
    pub(crate) fn has_parked(&mut self, worker: &'static str, parked: Vec<AttemptId>) {
        self.senders.get_mut(worker).unwrap().parked = parked;
    }
}

/// The events of an attempt.
impl TestCore {
    /// The worker claims the attempt.
    pub(crate) fn accept(&mut self, worker: &'static str, claim: &AttemptId) -> Decision {
        self.event(worker, Event::Accepted(claim.clone()))
    }

    /// The attempt's command starts in this container.
    pub(crate) fn start_in(&mut self, worker: &'static str, claim: &AttemptId, container: &str) -> Decision {
        let claim = claim.clone();
        let container = container.to_owned();
        self.event(worker, Event::Started(Started { claim, prepare_ms: 1, queue_to_start_ms: 1, container }))
    }

    /// The attempt ends, and its files are not kept.
    pub(crate) fn finish(&mut self, worker: &'static str, claim: &AttemptId, outcome: Outcome) -> Decision {
        self.event(worker, Event::Finished(finished(claim, outcome)))
    }

    /// The attempt passes, and its container is parked (kept for a child step).
    pub(crate) fn finish_parked(&mut self, worker: &'static str, claim: &AttemptId) -> Decision {
        self.pass(worker, claim, None, true)
    }

    /// The attempt passes. Its container is parked (kept for a child step), and its files are also committed to a
    /// snapshot.
    pub(crate) fn finish_parked_and_committed(&mut self, worker: &'static str, claim: &AttemptId) -> Decision {
        self.pass(worker, claim, Some(snapshot(claim)), true)
    }

    fn pass(
        &mut self,
        worker: &'static str,
        claim: &AttemptId,
        snapshot: Option<SnapshotId>,
        parked: bool,
    ) -> Decision {
        let result = AttemptResult { snapshot, parked, ..AttemptResult::bare(Outcome::Passed) };
        self.event(worker, Event::Finished(Finished { claim: claim.clone(), result }))
    }
}

/// Methods that run an attempt from start to finish. Each returns what the core decided when the attempt ended.
impl TestCore {
    /// The worker claims the attempt and ends it with `outcome`.
    pub(crate) fn run(&mut self, worker: &'static str, claim: &AttemptId, outcome: Outcome) -> Decision {
        self.accept(worker, claim);
        self.finish(worker, claim, outcome)
    }

    /// Like `run`, but the worker also tells the core the name of the container.
    pub(crate) fn run_in(
        &mut self,
        worker: &'static str,
        claim: &AttemptId,
        container: &str,
        outcome: Outcome,
    ) -> Decision {
        self.accept(worker, claim);
        self.start_in(worker, claim, container);
        self.finish(worker, claim, outcome)
    }

    /// Runs an attempt that passes and commits its files to a snapshot.
    pub(crate) fn commit(&mut self, worker: &'static str, claim: &AttemptId) -> Decision {
        self.accept(worker, claim);
        self.pass(worker, claim, Some(snapshot(claim)), false)
    }

    /// Runs an attempt that passes in this container. The container is then kept for a child step.
    pub(crate) fn park(&mut self, worker: &'static str, claim: &AttemptId, container: &str) -> Decision {
        self.accept(worker, claim);
        self.start_in(worker, claim, container);
        self.finish_parked(worker, claim)
    }

    /// Like `park`, but the attempt's files are also committed to a snapshot.
    pub(crate) fn park_and_commit(&mut self, worker: &'static str, claim: &AttemptId, container: &str) -> Decision {
        self.accept(worker, claim);
        self.start_in(worker, claim, container);
        self.finish_parked_and_committed(worker, claim)
    }

    /// Runs an attempt that fails because the worker did not find the parent's files.
    pub(crate) fn files_not_found(&mut self, worker: &'static str, claim: &AttemptId) -> Decision {
        self.run(worker, claim, Outcome::infra(InfraStage::Prepare, InfraCause::SnapshotLost))
    }
}
