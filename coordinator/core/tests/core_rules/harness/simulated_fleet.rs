//! Simulated workers around the real core: queues in order, slots, and steps that take as long as a test says. Their
//! clock is simulated too, so that hours pass at once.
//!
//! `core_scale` and `make bench` include this file, and `steps.rs` beside it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use longshore_core::journal::{Effect, Input, JobQueue, Millis};
use longshore_core::{Core, CoreConfig};
use longshore_pipeline::PlannedStep;
use longshore_protocol::capabilities::Capabilities;
use longshore_protocol::capacity::Capacity;
use longshore_protocol::event::{AttemptId, AttemptResult, Event, EventMessage, Finished, Hello};
use longshore_protocol::job::{Base, Handover, Job};
use longshore_protocol::{EngineId, Epoch, Incarnation, Outcome, PoolName, RunId, WorkerId};

use super::steps::pipeline;

pub(crate) struct SimulatedFleet {
    pub(crate) core: Core,
    pub(crate) now: Millis,
    /// How long each job takes.
    duration: fn(&Job) -> Millis,
    /// Every attempt that started, in order.
    pub(crate) started: Vec<Started>,
    /// The most jobs that all queues together held while no slot was free.
    pub(crate) queued_max: usize,
    /// The number of inputs to the core.
    pub(crate) inputs: u64,
    /// The time that the core spent handling its inputs.
    pub(crate) time_in_core: Duration,
    queues: BTreeMap<JobQueue, VecDeque<QueuedJob>>,
    /// The number of jobs in all queues.
    queued: usize,
    /// The queues of new jobs that no worker has looked at.
    arrived: VecDeque<JobQueue>,
    workers: Vec<Worker>,
    /// The index of each worker.
    indices: BTreeMap<WorkerId, usize>,
    /// Workers with a free slot.
    free: BTreeSet<usize>,
    /// The running attempts, ordered by end time. The `usize` distinguishes attempts that end at the same moment.
    running: BTreeMap<(Millis, usize), Running>,
}

/// An attempt that started.
pub(crate) struct Started {
    pub(crate) at: Millis,
    pub(crate) until: Millis,
    pub(crate) tenant: String,
    pub(crate) run: RunId,
    pub(crate) step: String,
    /// Whether the attempt starts from the files of a parent step.
    pub(crate) is_child: bool,
}

/// What the simulation needs of a job. It drops the job itself at once, as the coordinator does after publishing it.
struct QueuedJob {
    claim: AttemptId,
    duration: Millis,
    tenant: String,
    step: String,
    is_child: bool,
    parks: bool,
}

struct Running {
    worker: usize,
    claim: AttemptId,
    /// Whether the job's container is kept for a child step when the job ends.
    parks: bool,
}

struct Worker {
    id: WorkerId,
    slots: usize,
    busy: usize,
    /// The sequence number of the worker's last event.
    number: u64,
}

impl SimulatedFleet {
    /// Tenants that are not named have weight 1.
    pub(crate) fn new(weights: &[(&str, u32)], duration: fn(&Job) -> Millis) -> Self {
        let weights = weights.iter().map(|(tenant, weight)| ((*tenant).to_owned(), *weight)).collect();
        let mut fleet = Self {
            core: Core::new(CoreConfig { weights, ..CoreConfig::default() }),
            now: 1_000_000,
            duration,
            started: Vec::new(),
            queued_max: 0,
            inputs: 0,
            time_in_core: Duration::ZERO,
            queues: BTreeMap::new(),
            queued: 0,
            arrived: VecDeque::new(),
            workers: Vec::new(),
            indices: BTreeMap::new(),
            free: BTreeSet::new(),
            running: BTreeMap::new(),
        };
        fleet.input(&Input::Lead { epoch: Epoch(1) });
        fleet
    }

    pub(crate) fn join(&mut self, slots: usize) {
        self.join_with(slots, Capabilities::NONE);
    }

    pub(crate) fn join_with(&mut self, slots: usize, capabilities: Capabilities) {
        let index = self.workers.len();
        let id: WorkerId = format!("w{index:05}").parse().unwrap();
        self.indices.insert(id.clone(), index);
        self.free.insert(index);
        self.workers.push(Worker { id, slots, busy: 0, number: 0 });
        let hello = Hello {
            // The id is as long as a real Docker Engine id, because tests measure the core's memory use.
            engine: EngineId::from(format!("f0c5b3d2-7a41-4e0c-9d55-{index:012}")),
            pool: PoolName::default(),
            slots: u32::try_from(slots).unwrap(),
            version: "0".to_owned(),
            host: "h".to_owned(),
            orphan_secs: None,
            datasets: [].into(),
            pull: None,
            records: Vec::new(),
            transfers: false,
            capabilities,
            capacity: Capacity::default(),
            key: None,
        };
        self.send(index, Event::Hello(hello));
        self.deliver();
    }

    pub(crate) fn submit(&mut self, tenant: &str, steps: Vec<PlannedStep>) -> RunId {
        let run = RunId::new();
        let pipeline = Box::new(pipeline(steps));
        self.input(&Input::Submit { run, tenant: tenant.to_owned(), pipeline });
        self.deliver();
        run
    }

    /// Lets time pass until the next attempt ends. Returns `false` if none is running.
    pub(crate) fn run_next(&mut self) -> bool {
        let Some(((at, _), Running { worker, claim, parks })) = self.running.pop_first() else { return false };
        self.now = at;
        self.workers[worker].busy -= 1;
        self.free.insert(worker);
        // The worker takes its next job before the core knows that the slot is free: queued jobs go first.
        self.take_jobs(worker);
        let result = AttemptResult { parked: parks, ..AttemptResult::bare(Outcome::Passed) };
        self.send(worker, Event::Finished(Finished { claim, result }));
        self.deliver();
        true
    }

    pub(crate) fn run_until(&mut self, end: Millis) {
        while self.running.first_key_value().is_some_and(|((at, _), _)| *at <= end) {
            self.run_next();
        }
        self.now = end;
    }

    pub(crate) fn run_until_settled(&mut self, run: RunId) {
        while self.core.run_summary(run).unwrap().outcome.is_none() {
            assert!(self.run_next(), "nothing is running, and run {run} is not settled");
        }
    }

    /// The slot-time that a tenant received in this period, ms.
    pub(crate) fn received(&self, tenant: &str, from: Millis, to: Millis) -> u64 {
        let own = self.started.iter().filter(|started| started.tenant == tenant);
        own.map(|started| started.until.min(to).saturating_sub(started.at.max(from))).sum()
    }

    /// When the first step of a run started.
    pub(crate) fn first_start(&self, run: RunId) -> Option<Millis> {
        self.started.iter().find(|started| started.run == run).map(|started| started.at)
    }

    /// Workers with a free slot take the new jobs.
    fn deliver(&mut self) {
        while let Some(queue) = self.arrived.pop_front() {
            match &queue {
                JobQueue::Worker(worker) => self.take_jobs(self.indices[worker]),
                JobQueue::Pool(_) | JobQueue::Pool2(_) => {
                    if let Some(&worker) = self.free.first() {
                        self.take_jobs(worker);
                    }
                }
            }
        }
        if self.free.is_empty() {
            self.queued_max = self.queued_max.max(self.queued);
        }
    }

    /// A worker takes jobs while it has a free slot, from its own queue first.
    fn take_jobs(&mut self, index: usize) {
        while self.workers[index].busy < self.workers[index].slots {
            let queues = [JobQueue::Worker(self.workers[index].id.clone()), JobQueue::Pool(PoolName::default())];
            let Some(job) = queues.iter().find_map(|queue| self.queues.get_mut(queue)?.pop_front()) else { return };
            self.queued -= 1;
            let worker = &mut self.workers[index];
            worker.busy += 1;
            if worker.busy == worker.slots {
                self.free.remove(&index);
            }
            self.start(index, job);
        }
    }

    fn start(&mut self, worker: usize, job: QueuedJob) {
        let QueuedJob { claim, duration, tenant, step, is_child, parks } = job;
        let until = self.now + duration;
        self.started.push(Started { at: self.now, until, tenant, run: claim.run, step, is_child });
        self.running.insert((until, self.started.len()), Running { worker, claim: claim.clone(), parks });
        self.send(worker, Event::Accepted(claim));
    }

    fn send(&mut self, worker: usize, event: Event) {
        let worker = &mut self.workers[worker];
        worker.number += 1;
        let incarnation = Incarnation { start: 1, nonce: 1 };
        let message = EventMessage { worker: worker.id.clone(), incarnation, number: worker.number, event };
        self.input(&Input::Event(message));
    }

    fn input(&mut self, input: &Input) {
        self.inputs += 1;
        let before = Instant::now();
        let effects = self.core.apply(input, self.now).effects;
        self.time_in_core += before.elapsed();
        for effect in effects {
            if let Effect::Dispatch { queue, job } = effect {
                let job = QueuedJob::new(&job, self.duration);
                self.queues.entry(queue.clone()).or_default().push_back(job);
                self.queued += 1;
                self.arrived.push_back(queue);
            }
        }
    }
}

impl QueuedJob {
    fn new(job: &Job, duration: fn(&Job) -> Millis) -> Self {
        Self {
            claim: AttemptId { run: job.run, execution: job.execution, attempt: job.attempt },
            duration: duration(job),
            tenant: job.tenant.clone(),
            step: job.step.to_string(),
            is_child: matches!(job.base, Base::Parent { .. }),
            parks: !matches!(job.handover, Handover::Nothing),
        }
    }
}

/// How fair shares are: 1 if all received the same, 1/n if one of n received everything (Jain, Chiu, Hawe: DEC TR-301,
/// 1984).
pub(crate) fn jain_index(shares: &[f64]) -> f64 {
    let squares: f64 = shares.iter().map(|share| share * share).sum();
    shares.iter().sum::<f64>().powi(2) / (shares.len() as f64 * squares)
}
