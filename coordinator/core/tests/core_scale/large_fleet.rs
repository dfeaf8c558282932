//! Measures what heartbeats, sandboxes and a new leader cost the core in a fleet of many hosts.

use std::time::Instant;

use longshore_core::journal::{Effect, Entry, Input, JobQueue};
use longshore_core::{Core, CoreConfig};
use longshore_pipeline::PlannedStep;
use longshore_protocol::capabilities::Capabilities;
use longshore_protocol::capacity::Capacity;
use longshore_protocol::event::{AttemptId, AttemptRecord, Event, EventMessage, Hello, Phase, Started};
use longshore_protocol::features::{KeptFiles, Sandbox};
use longshore_protocol::heartbeat::{HeartbeatMessage, SNAPSHOTS_MAX};
use longshore_protocol::inventory::InventoryReporter;
use longshore_protocol::pull::{ImageKey, PullPolicy};
use longshore_protocol::{Attempt, Epoch, ExecutionId, Incarnation, PoolName, RunId, SnapshotId, WorkerId, wire};
use serde_json::json;

use crate::measure::resident_bytes;
use crate::measure::steps::{pipeline, step};

const SLOTS: u32 = 50;
const CAPACITY: Capacity = Capacity { memory_bytes: Some(8 << 30), millicpus: Some(64_000), gpus: 0 };
const INCARNATION: Incarnation = Incarnation { start: 1, nonce: 1 };
const NOW: u64 = 1_000_000;

/// What a sandbox starts from.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Start {
    /// An image that all hosts have.
    CommonImage,
    /// An image that nine of ten hosts have.
    PopularImage,
    /// A snapshot that all hosts have.
    Snapshot,
    /// An image that no host has. The request to pull it is measured.
    NewImage,
}

pub(crate) struct LargeFleet {
    core: Core,
    journal: Vec<Entry>,
    hosts: Vec<Host>,
}

struct Host {
    id: WorkerId,
    /// The number of the worker's last event.
    number: u64,
    attempts: Vec<AttemptRecord>,
    reporter: InventoryReporter,
}

impl LargeFleet {
    pub(crate) fn new(hosts: usize) -> Self {
        let mut fleet = Self { core: Core::new(CoreConfig::default()), journal: Vec::new(), hosts: Vec::new() };
        fleet.input(&Input::Lead { epoch: Epoch(1) });
        for index in 0..hosts {
            let id: WorkerId = format!("w{index:05}").parse().unwrap();
            let hello = Hello {
                engine: id.as_str().into(),
                pool: PoolName::default(),
                slots: SLOTS,
                version: "0".to_owned(),
                host: "h".to_owned(),
                orphan_secs: None,
                datasets: [].into(),
                pull: Some(PullPolicy::Missing),
                records: Vec::new(),
                transfers: true,
                capabilities: Capabilities::of_worker(CAPACITY),
                capacity: CAPACITY,
                key: None,
            };
            fleet.hosts.push(Host { id, number: 0, attempts: Vec::new(), reporter: InventoryReporter::default() });
            fleet.send(index, Event::Hello(hello));
        }
        fleet
    }

    /// Gives each host the most snapshots that it can list, none of which another host has. Returns the leader's memory
    /// for each, in bytes, and the µs of a host's first heartbeat and of its next one.
    pub(crate) fn list_snapshots(&mut self) -> (f64, [f64; 2]) {
        for (index, host) in self.hosts.iter_mut().enumerate() {
            let name = |number| SnapshotId(format!("longshore/cache:{number:032x}{index:08x}-{:040x}", 0));
            host.reporter.set((0..SNAPSHOTS_MAX).map(name).collect(), Vec::new());
        }
        let before = resident_bytes();
        let (first, answers) = self.unanswered_heartbeats();
        let bytes = (resident_bytes() - before) / (self.hosts.len() * SNAPSHOTS_MAX) as f64;
        // The answers make the workers free memory, which would have hidden what the leader takes.
        self.deliver(answers);
        (bytes, [first, self.heartbeats()])
    }

    /// Every host sends a heartbeat. Returns the µs in which one is decoded and applied.
    pub(crate) fn heartbeats(&mut self) -> f64 {
        let (micros, answers) = self.unanswered_heartbeats();
        self.deliver(answers);
        micros
    }

    fn unanswered_heartbeats(&mut self) -> (f64, Vec<Effect>) {
        let mut secs = 0.0;
        let mut answers = Vec::new();
        for host in &self.hosts {
            let body = host.heartbeat();
            let began = Instant::now();
            let Ok(HeartbeatMessage::Heartbeat(heartbeat)) = wire::decode(&body) else { unreachable!() };
            answers.extend(self.core.apply(&Input::Heartbeat(heartbeat), NOW).effects);
            secs += began.elapsed().as_secs_f64();
        }
        (secs * 1e6 / self.hosts.len() as f64, answers)
    }

    /// Fills seven eighths of the fleet's memory with sandboxes. Returns the µs for each, until it has started.
    pub(crate) fn fill_with_sandboxes(&mut self, start: Start) -> f64 {
        let made_by = AttemptId { run: RunId::new(), execution: ExecutionId(RunId::new().0), attempt: Attempt(1) };
        let snapshot = SnapshotId("longshore/cache:template".to_owned());
        for (index, host) in self.hosts.iter_mut().enumerate() {
            let has_image = !matches!(start, Start::PopularImage) || index % 10 > 0;
            host.reporter.set(vec![snapshot.clone()], has_image.then(|| ImageKey::of("base")).into_iter().collect());
        }
        self.heartbeats();
        let files = KeptFiles { snapshot, made_by, engine: "w00000".into(), image: None, bytes: 1 };
        let count = self.hosts.len() * 7;
        let began = Instant::now();
        for number in 0..count {
            let mut step = step("sandbox");
            if matches!(start, Start::NewImage) {
                step.parent = longshore_pipeline::Parent::Image(format!("image-{number}"));
            }
            let files = matches!(start, Start::Snapshot).then(|| files.clone());
            let sandbox = Sandbox { reserved_bytes: 1 << 30, files, members: Vec::new(), spares: None };
            step.spec.features.sandbox = Some(Box::new(sandbox));
            self.submit(vec![step]);
        }
        let micros = began.elapsed().as_secs_f64() * 1e6 / count as f64;
        assert_eq!(self.running(), if matches!(start, Start::NewImage) { 0 } else { count }, "{start:?}");
        micros
    }

    /// Starts a step in every slot.
    pub(crate) fn fill_with_steps(&mut self) {
        // A run of one step need not pin its image, so no worker has to resolve it.
        for _ in 0..self.hosts.len() * SLOTS as usize {
            self.submit(vec![step("step")]);
        }
        assert_eq!(self.running(), self.hosts.len() * SLOTS as usize);
    }

    pub(crate) fn running(&self) -> usize {
        self.hosts.iter().map(|host| host.attempts.len()).sum()
    }

    /// Another core replays the journal and leads. Returns the seconds that this takes.
    pub(crate) fn fail_over(&mut self) -> f64 {
        let began = Instant::now();
        let mut core = Core::new(CoreConfig::default());
        for entry in &self.journal {
            core.replay(entry, NOW).unwrap();
        }
        core.apply(&Input::Lead { epoch: Epoch(2) }, NOW);
        let secs = began.elapsed().as_secs_f64();
        self.core = core;
        secs
    }

    fn submit(&mut self, steps: Vec<PlannedStep>) {
        self.input(&Input::Submit { run: RunId::new(), tenant: "t".to_owned(), pipeline: Box::new(pipeline(steps)) });
    }

    fn send(&mut self, index: usize, event: Event) {
        let host = &mut self.hosts[index];
        host.number += 1;
        let message = EventMessage { worker: host.id.clone(), incarnation: INCARNATION, number: host.number, event };
        self.input(&Input::Event(message));
    }

    fn input(&mut self, input: &Input) {
        let decision = self.core.apply(input, NOW);
        self.journal.extend(decision.entries);
        self.deliver(decision.effects);
    }

    fn deliver(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Dispatch { queue, job } => {
                    let index = match queue {
                        JobQueue::Worker(worker) => self.index_of(&worker),
                        JobQueue::Pool(_) | JobQueue::Pool2(_) => {
                            self.hosts.partition_point(|host| host.attempts.len() == SLOTS as usize)
                        }
                    };
                    self.start(index, AttemptId { run: job.run, execution: job.execution, attempt: job.attempt });
                }
                Effect::Tell { worker, control, .. } => {
                    let index = self.index_of(&worker);
                    self.hosts[index].reporter.hear(&control);
                }
            }
        }
    }

    fn start(&mut self, index: usize, claim: AttemptId) {
        self.hosts[index].attempts.push(AttemptRecord { claim: claim.clone(), phase: Phase::Running });
        self.send(index, Event::Accepted(claim.clone()));
        let started = Started { claim, prepare_ms: 1, queue_to_start_ms: 1, container: "container".to_owned() };
        self.send(index, Event::Started(started));
    }

    fn index_of(&self, worker: &WorkerId) -> usize {
        self.hosts.binary_search_by(|host| host.id.cmp(worker)).unwrap()
    }
}

impl Host {
    fn heartbeat(&self) -> Vec<u8> {
        let fields = json!({
            "worker": self.id, "incarnation": INCARNATION, "engine": self.id, "pool": PoolName::default(),
            "slots": SLOTS, "slots_free": SLOTS as usize - self.attempts.len(), "attempts": self.attempts,
            "snapshots": [], "last_event": self.number, "pull": PullPolicy::Missing,
        });
        let mut heartbeat = serde_json::from_value(fields).unwrap();
        self.reporter.fill(&mut heartbeat);
        wire::encode(&HeartbeatMessage::Heartbeat(heartbeat))
    }
}
