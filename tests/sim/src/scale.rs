//! Measures the coordinator's CPU time for a step, in a fleet of thousands of workers without faults.
//!
//! Coordinator and workers are the real ones. The work of the store and the broker would happen on other machines, and
//! does not count.

use std::path::Path;
use std::time::{Duration, Instant};

use longshore_protocol::RunId;
use rustix::time::ClockId;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use crate::broker::SimBroker;
use crate::fleet::Fleet;
use crate::live_checks::LiveChecks;
use crate::plan::{Image, Noise, Plan, TENANTS};
use crate::rng::Rng;
use crate::schedule::runtime;
use crate::store::SimDatabase;
use crate::user::post;
use crate::world::World;

/// The number of files that a worker has open: its lock, its records, and the spool of a step for writing and for
/// reading.
pub const FILES: u64 = 4;

/// The steps of a run: the most that one may have.
const RUN_STEPS: usize = 10_000;

/// A fleet that has not made enough progress in this simulated time is broken.
const TIMEOUT: Duration = Duration::from_hours(1);

/// The result of a measurement.
#[derive(Clone, Copy, Debug)]
pub struct Measured {
    /// Steps that passed during the measurement.
    pub steps: usize,
    /// The coordinator's CPU time.
    pub coordinator: Duration,
}

/// Measures with this many open steps on this many workers with one slot each. Starts when as many steps have passed as
/// there are workers, and ends after another sixteenth of all steps.
///
/// # Panics
/// If the fleet violates a rule, or makes no progress.
pub fn measure(workers: usize, steps: usize, dir: &Path) -> Measured {
    runtime().block_on(measure_steps(workers, steps, dir))
}

/// Runs idle workers for some time with a coordinator that receives fewer messages than they send. Returns the
/// violations.
///
/// # Panics
/// If the directory cannot be created.
pub fn overload(workers: usize, time: Duration, dir: &Path) -> Vec<String> {
    let overloaded = async {
        let (world, broker, _fleet) = start_fleet(workers, dir);
        // Each worker sends a heartbeat every 2.5 s. The coordinator receives two out of every five.
        broker.deliver_within(12_500 / workers as u64);
        sleep(time).await;
        world.violations()
    };
    runtime().block_on(overloaded)
}

async fn measure_steps(workers: usize, steps: usize, dir: &Path) -> Measured {
    let (world, _, fleet) = start_fleet(workers, dir);
    let pipeline = longshore_pipeline::parse("scale.yaml", &pipeline_file(steps.min(RUN_STEPS)));
    let pipeline = pipeline.expect("the pipeline is valid");
    for run in 1..=steps.div_ceil(RUN_STEPS) as u128 {
        let body = serde_json::json!({ "run": RunId(Uuid::from_u128(run)), "pipeline": pipeline }).to_string();
        post(&fleet, 0, TENANTS[0], "/v1/runs", &body).await;
    }
    let (process, _) = fleet.api(0).expect("the coordinator that accepted the runs");
    // Warm up. After this, some workers have run several short steps, and others are running their first long step.
    until_passed(&world, workers).await;
    process.measure();
    let began = Instant::now();
    let used = processor_time();
    let before = world.counted(LiveChecks::passed);
    until_passed(&world, before + steps / 16).await;
    assert_eq!(world.violations(), Vec::<String>::new());
    assert_eq!(world.counted(LiveChecks::joined), workers, "files: a worker with a step has {FILES} open");
    // The coordinator's share of the real time is also its share of the CPU time.
    let share = process.busy().as_secs_f64() / began.elapsed().as_secs_f64();
    let coordinator = processor_time().saturating_sub(used).mul_f64(share);
    Measured { steps: world.counted(LiveChecks::passed) - before, coordinator }
}

/// One coordinator, workers with one slot each, and a broker that delivers at once.
fn start_fleet(workers: usize, dir: &Path) -> (World, SimBroker, Fleet) {
    std::fs::create_dir_all(dir.join("blobs")).expect("the fleet's directory");
    let world = World::new(Rng::new(1), Noise::default(), false);
    let broker = SimBroker::new(world.clone());
    broker.deliver_within(0);
    let plan = Plan {
        history: Vec::new(),
        seed: 1,
        runs: Vec::new(),
        agents: Vec::new(),
        coordinators: 1,
        workers: vec![1; workers],
        image: Image::InRegistry,
        noise: Noise::default(),
        faults: Vec::new(),
    };
    let database = SimDatabase::new(world.clone());
    let fleet = Fleet::new(&plan, world.clone(), broker.clone(), database, dir.to_owned());
    fleet.start();
    (world, broker, fleet)
}

/// The CPU time that this process has used.
fn processor_time() -> Duration {
    let time = rustix::time::clock_gettime(ClockId::ProcessCPUTime);
    Duration::try_from(time).expect("time does not run backwards")
}

async fn until_passed(world: &World, steps: usize) {
    let passed = async {
        while world.counted(LiveChecks::passed) < steps {
            sleep(Duration::from_secs(1)).await;
        }
    };
    timeout(TIMEOUT, passed).await.expect("steps pass");
}

/// A matrix of steps that take one to ten seconds, like a batch evaluation.
fn pipeline_file(steps: usize) -> String {
    let cases: Vec<usize> = (0..steps / 10).collect();
    format!(
        "name: scale\nsteps:\n  - name: case\n    image: sim\n    matrix: {{n: {cases:?}, secs: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10]}}\n    \
         run: |\n      echo ${{{{ matrix.n }}}}\n      sleep ${{{{ matrix.secs }}}}\n"
    )
}
