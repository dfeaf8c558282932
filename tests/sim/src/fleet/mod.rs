//! The machines of a schedule and the processes on them: coordinators, and workers beside simulated Engines. Processes
//! that end or are killed start again.

mod configs;
mod faults;
mod links;
mod storage;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use longshore_coordinator::Coordinator;
use longshore_fake_engine::FakeEngine;
use longshore_protocol::process::simulated::{Process, outside};
use longshore_worker::Worker;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::broker::SimBroker;
use crate::histories::GitHost;
use crate::plan::{Files, Image, Plan};
use crate::store::SimDatabase;
use crate::world::{World, lock};

/// The time on every wall clock when the schedule starts.
const WALL_MS: u64 = 1_800_000_000_000;

/// How long each call of an Engine takes, in ms, as on the reference machine.
const CALLS_MS: [(&str, u64); 10] = [
    ("create", 30),
    ("start", 70),
    ("commit", 60),
    ("destroy", 20),
    ("clean", 2),
    ("ensure_image", 5),
    ("reset", 3),
    ("read_layers", 100),
    ("load", 200),
    // This takes far longer than in a real sandbox, so that faults often strike during it.
    ("started", 300),
];

/// All machines of one schedule. Clones refer to the same ones.
#[derive(Clone)]
pub struct Fleet(Arc<Inner>);

struct Inner {
    world: World,
    broker: SimBroker,
    database: SimDatabase,
    dir: PathBuf,
    image: Image,
    has_sandboxes: bool,
    git_host: Option<Arc<Mutex<GitHost>>>,
    is_quiet: bool,
    workers: Vec<WorkerHost>,
    coordinators: Vec<Machine<Router>>,
    /// Set once all faults have ended. From then on, any process that is down restarts at once.
    healed: Mutex<bool>,
    /// Notified when a random fault has killed a process.
    killed: Notify,
}

struct WorkerHost {
    engine: FakeEngine,
    slots: u32,
    machine: Machine<FakeEngine>,
}

/// A simulated machine, which runs one process at a time.
struct Machine<T> {
    running: Mutex<Option<Running<T>>>,
    /// How much the wall clock differs from the schedule's time.
    clock_ms: Mutex<i64>,
    starts: Mutex<u64>,
}

impl<T> Default for Machine<T> {
    fn default() -> Self {
        Self { running: Mutex::default(), clock_ms: Mutex::default(), starts: Mutex::default() }
    }
}

struct Running<T> {
    process: Process,
    /// The process's client of the broker.
    client: u64,
    shutdown: CancellationToken,
    /// A coordinator's API, as soon as there is one, or a worker's connection to its Engine.
    handle: Option<T>,
}

/// One process of the fleet, by its index.
#[derive(Clone, Copy)]
enum Member {
    Coordinator(usize),
    Worker(usize),
}

impl Fleet {
    pub fn new(plan: &Plan, world: World, broker: SimBroker, database: SimDatabase, dir: PathBuf) -> Self {
        let workers = plan.workers.iter().enumerate().map(|(which, slots)| {
            let engine = FakeEngine::new(format!("engine-w{which}"));
            set_usual_speed(&engine);
            if plan.image == Image::OnEachHost || plan.image == Image::OnHost(which) {
                let files = Files::of_image(Some(&format!("w{which}")));
                engine.add_image(plan.image.reference(), &[("/host", &files.host)], &[]);
            }
            WorkerHost { engine, slots: *slots, machine: Machine::default() }
        });
        let coordinators = (0..plan.coordinators).map(|_| Machine::default());
        let workers = workers.collect();
        let coordinators = coordinators.collect();
        let healed = Mutex::default();
        let killed = Notify::new();
        let image = plan.image;
        let has_sandboxes = !plan.agents.is_empty();
        let is_quiet = plan.is_quiet();
        Self(Arc::new(Inner {
            world,
            broker,
            database,
            dir,
            image,
            has_sandboxes,
            git_host: (!plan.history.is_empty()).then(Arc::default),
            is_quiet,
            workers,
            coordinators,
            healed,
            killed,
        }))
    }

    /// Starts all processes, and restarts those that random faults kill.
    pub fn start(&self) {
        let seed = self.0.world.rng().next_u64();
        outside(Some(Process::new("outside", WALL_MS, seed, Arc::new(|_| ()))));
        for member in self.members() {
            self.start_member(member);
        }
        let fleet = self.clone();
        tokio::spawn(async move {
            loop {
                fleet.0.killed.notified().await;
                fleet.restart_killed();
            }
        });
    }

    fn members(&self) -> impl Iterator<Item = Member> {
        let coordinators = (0..self.0.coordinators.len()).map(Member::Coordinator);
        coordinators.chain((0..self.0.workers.len()).map(Member::Worker))
    }

    fn start_member(&self, member: Member) {
        match member {
            Member::Coordinator(which) => self.start_coordinator(which),
            Member::Worker(which) => self.start_worker(which),
        }
    }

    fn start_coordinator(&self, which: usize) {
        let machine = &self.0.coordinators[which];
        let process = self.new_process(machine, Member::Coordinator(which));
        let client = self.0.broker.client(Some(process.clone()));
        let shutdown = CancellationToken::new();
        let running =
            Running { process: process.clone(), client: client.id(), shutdown: shutdown.clone(), handle: None };
        *lock(&machine.running) = Some(running);
        let config = self.coordinator_config(&process);
        let fleet = self.clone();
        self.0.world.note("started", which as u64, || format!("{} starts", process.name()));
        process.clone().spawn(async move {
            let ended = async {
                let coordinator = Coordinator::open(config, Arc::new(client)).await?;
                if let Some(running) = &mut *lock(&fleet.0.coordinators[which].running) {
                    running.handle = Some(coordinator.router());
                }
                coordinator.run(shutdown).await
            };
            let ended = ended.await;
            let name = process.name();
            fleet.0.world.note("ended", which as u64, || format!("{name} ended: {ended:?}"));
            if let Err(error) = &ended {
                fleet.0.world.violated(format!("{name} gave up: {error}"));
            }
            fleet.restart(Member::Coordinator(which), 100);
        });
    }

    fn start_worker(&self, which: usize) {
        let host = &self.0.workers[which];
        let process = self.new_process(&host.machine, Member::Worker(which));
        let client = self.0.broker.client(Some(process.clone()));
        let engine = host.engine.another();
        let shutdown = CancellationToken::new();
        let id = client.id();
        let handle = Some(engine.clone());
        let running = Running { process: process.clone(), client: id, shutdown: shutdown.clone(), handle };
        *lock(&host.machine.running) = Some(running);
        let config = self.worker_config(which);
        let fleet = self.clone();
        self.0.world.note("started", which as u64, || format!("{} starts", process.name()));
        process.clone().spawn(async move {
            let ended = async { Worker::open(config, Arc::new(client), engine).await?.run(shutdown).await };
            let ended = ended.await;
            fleet.0.world.note("ended", which as u64, || format!("{} ended: {ended:?}", process.name()));
            fleet.restart(Member::Worker(which), 500);
        });
    }

    /// Creates a process on this machine. A random fault may kill it before or after any of its side effects.
    fn new_process<T>(&self, machine: &Machine<T>, member: Member) -> Process {
        let start = {
            let mut starts = lock(&machine.starts);
            *starts += 1;
            *starts
        };
        let elapsed_ms = i64::try_from(self.0.world.elapsed().as_millis()).unwrap_or(0);
        let wall_ms = WALL_MS.saturating_add_signed(lock(&machine.clock_ms).saturating_add(elapsed_ms));
        let seed = self.0.world.rng().next_u64();
        let fleet = Arc::downgrade(&self.0);
        let point = move |process: &Process| {
            let Some(fleet) = fleet.upgrade() else { return };
            if let Member::Worker(which) = member {
                let epoch = process.obeyed();
                if epoch > 0 {
                    fleet.world.check(|checks| checks.obeyed(which, epoch));
                }
            }
            fleet.world.point(process);
            if process.is_dead() {
                fleet.killed.notify_one();
            }
        };
        let name = match member {
            Member::Coordinator(which) => format!("coordinator-{which}.{start}"),
            Member::Worker(which) => format!("worker-{which}.{start}"),
        };
        Process::new(name, wall_ms, seed, Arc::new(point))
    }

    /// Restarts the processes that random faults have killed.
    fn restart_killed(&self) {
        for member in self.members() {
            if self.running(member).is_some_and(|(process, _)| process.is_dead()) {
                let ms = self.0.world.rng().between(100, 4_000);
                self.restart(member, ms);
            }
        }
    }

    /// Kills a process, if it runs, and starts it again after `ms`.
    fn restart(&self, member: Member, ms: u64) {
        let Some(client) = self.kill(member) else { return };
        self.0.broker.gone(client);
        let fleet = self.clone();
        tokio::spawn(async move {
            // Within this time, the files and locks of a killed process are released.
            sleep(Duration::from_millis(10)).await;
            fleet.pass_tenths(ms / 100).await;
            fleet.start_member(member);
        });
    }

    /// Kills a process and closes its connection to the Engine. Returns its client of the broker.
    fn kill(&self, member: Member) -> Option<u64> {
        match member {
            Member::Coordinator(which) => {
                let running = lock(&self.0.coordinators[which].running).take()?;
                running.process.kill();
                Some(running.client)
            }
            Member::Worker(which) => {
                let running = lock(&self.0.workers[which].machine.running).take()?;
                running.process.kill();
                if let Some(engine) = running.handle {
                    engine.cut();
                }
                Some(running.client)
            }
        }
    }

    /// A running process and its client of the broker.
    fn running(&self, member: Member) -> Option<(Process, u64)> {
        fn of<T>(machine: &Machine<T>) -> Option<(Process, u64)> {
            lock(&machine.running).as_ref().map(|running| (running.process.clone(), running.client))
        }
        match member {
            Member::Coordinator(which) => of(&self.0.coordinators[which]),
            Member::Worker(which) => of(&self.0.workers[which].machine),
        }
    }

    /// Waits for some tenths of a second. Returns early when the faults end.
    async fn pass_tenths(&self, tenths: u64) {
        for _ in 0..tenths {
            if *lock(&self.0.healed) {
                return;
            }
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// The API of a coordinator, and its process. `nth` is taken modulo the number of coordinators.
    pub fn api(&self, nth: usize) -> Option<(Process, Router)> {
        let machine = &self.0.coordinators[nth % self.0.coordinators.len()];
        let running = lock(&machine.running);
        let running = running.as_ref()?;
        Some((running.process.clone(), running.handle.clone()?))
    }

    /// Every Engine, with the name of its worker.
    pub fn engines(&self) -> impl Iterator<Item = (String, &FakeEngine)> {
        self.0.workers.iter().enumerate().map(|(which, host)| (format!("w{which}"), &host.engine))
    }

    /// The simulated Git host. `None` unless this schedule simulates the history of a repository.
    pub fn git_host(&self) -> Option<&Arc<Mutex<GitHost>>> {
        self.0.git_host.as_ref()
    }

    pub fn image(&self) -> Image {
        self.0.image
    }

    pub fn is_quiet(&self) -> bool {
        self.0.is_quiet
    }

    pub fn world(&self) -> &World {
        &self.0.world
    }

    pub fn database(&self) -> &SimDatabase {
        &self.0.database
    }
}

fn set_usual_speed(engine: &FakeEngine) {
    for (call, ms) in CALLS_MS {
        engine.takes(call, Duration::from_millis(ms));
    }
}
