//! Measures the core with many open steps: memory, CPU time, and how fairly the slots are shared. The workers are
//! simulated, the core is the real one, and every tenant has steps waiting. `make bench` includes this file.

#![allow(clippy::unwrap_used, clippy::cast_possible_truncation, reason = "in a test a panic is the message")]
#![allow(dead_code, reason = "`core_rules` needs more of the two modules")]

#[path = "../core_rules/harness/simulated_fleet.rs"]
mod simulated_fleet;
#[path = "../core_rules/harness/steps.rs"]
pub(crate) mod steps;

use std::collections::BTreeMap;
use std::time::Instant;

use longshore_core::journal::Millis;
use longshore_pipeline::{Parent, PlannedStep, STEPS_MAX};
use longshore_protocol::RunId;
use longshore_protocol::job::{Command, Job, StepSpec};

use self::simulated_fleet::{SimulatedFleet, jain_index};
use self::steps::step;

/// The number of tenants that have large runs.
const TENANTS: usize = 100;

/// The number of small runs that are submitted during the measurement, each by a different tenant.
const VISITORS: usize = 200;

/// The number of steps in each small run.
const VISITORS_STEPS: usize = 3;

pub(crate) struct Measured {
    /// Resident memory per step.
    pub(crate) bytes_of_a_step: f64,
    /// CPU time per event in the core, not counting the simulated workers.
    pub(crate) micros_of_an_event: f64,
    /// How fair the shares of the tenants are: see [`jain_index`].
    pub(crate) jain: f64,
    /// How long the small runs waited for their first slot, s: the median and the 99th percentile.
    pub(crate) delay: [f64; 2],
}

/// Measures `steps` steps on `workers` workers. A small run is too short to time accurately, so events are timed over
/// `rounds` rounds.
pub(crate) fn measure(workers: usize, steps: usize, rounds: usize) -> Measured {
    let mut first = None;
    let mut secs = 0.0;
    let mut events = 0.0;
    for _ in 0..rounds {
        let round = Round::run(workers, steps);
        secs += round.secs;
        events += round.events;
        first.get_or_insert(round);
    }
    let Round { bytes_of_a_step, jain, delay, .. } = first.unwrap();
    Measured { bytes_of_a_step, micros_of_an_event: secs * 1e6 / events, jain, delay }
}

struct Round {
    bytes_of_a_step: f64,
    /// CPU time spent in the core.
    secs: f64,
    events: f64,
    jain: f64,
    delay: [f64; 2],
}

impl Round {
    fn run(workers: usize, steps: usize) -> Self {
        let mut fleet = SimulatedFleet::new(&[], duration);
        let before = resident_bytes();
        submit_large_runs(&mut fleet, steps);
        let bytes_of_a_step = (resident_bytes() - before) / steps as f64;
        (0..workers).for_each(|_| fleet.join(1));
        let start = fleet.now;
        let processor = processor_secs();
        let clock = Instant::now();
        let inputs = fleet.inputs;
        let in_core = fleet.time_in_core;
        let visits = run_half(&mut fleet, steps);
        // Assume that the core's share of the CPU time equals its share of the wall-clock time.
        let share = fleet.time_in_core.saturating_sub(in_core).as_secs_f64() / clock.elapsed().as_secs_f64();
        Self {
            bytes_of_a_step,
            secs: (processor_secs() - processor) * share,
            events: (fleet.inputs - inputs) as f64,
            jain: jain_index(&received(&fleet, start)),
            delay: delay(&fleet, &visits),
        }
    }
}

fn submit_large_runs(fleet: &mut SimulatedFleet, steps: usize) {
    let runs = TENANTS * steps.div_ceil(TENANTS * STEPS_MAX);
    for n in 0..runs {
        fleet.submit(&format!("tenant-{}", n % TENANTS), (0..steps / runs).map(case).collect());
    }
}

/// Runs half of the steps, so that every tenant has some waiting to the end. Returns the small runs, each with the time
/// of its submission.
fn run_half(fleet: &mut SimulatedFleet, steps: usize) -> Vec<(RunId, Millis)> {
    let mut visits = Vec::with_capacity(VISITORS);
    while fleet.started.len() < steps / 2 {
        if fleet.started.len() * VISITORS / (steps / 2) > visits.len() {
            let run = fleet.submit(&format!("visitor-{}", visits.len()), (0..VISITORS_STEPS).map(case).collect());
            visits.push((run, fleet.now));
        }
        assert!(fleet.run_next());
    }
    visits
}

/// The slot-time that each tenant with a large run received since `start`, ms.
fn received(fleet: &SimulatedFleet, start: Millis) -> Vec<f64> {
    let mut received = BTreeMap::<&str, Millis>::new();
    for step in &fleet.started {
        *received.entry(&step.tenant).or_default() += step.until.min(fleet.now).saturating_sub(step.at.max(start));
    }
    (0..TENANTS).map(|n| received[format!("tenant-{n}").as_str()] as f64).collect()
}

/// How long these runs waited for their first slot, s: the median and the 99th percentile.
fn delay(fleet: &SimulatedFleet, visits: &[(RunId, Millis)]) -> [f64; 2] {
    let mut first_start = BTreeMap::new();
    for step in &fleet.started {
        first_start.entry(step.run).or_insert(step.at);
    }
    // For a run that is still waiting, count the time until now.
    let waited = |(run, at): &(RunId, Millis)| first_start.get(run).unwrap_or(&fleet.now).saturating_sub(*at);
    let mut waited: Vec<Millis> = visits.iter().map(waited).collect();
    waited.sort_unstable();
    [50, 99].map(|percent| waited[(waited.len() - 1) * percent / 100] as f64 / 1e3)
}

/// A step of a large matrix, as batch evaluations have them.
fn case(n: usize) -> PlannedStep {
    let shell = ["/bin/sh", "-e"].map(str::to_owned).to_vec();
    let step = step(&format!("case[n={n}]"));
    PlannedStep {
        parent: Parent::Image("registry.example.org/team/image:1.2.3".to_owned()),
        spec: StepSpec {
            command: Command::Script { script: format!("./evaluate --case {n} --out /result"), shell },
            env: [("MODE".to_owned(), "full".to_owned())].into_iter().collect(),
            workdir: Some("/work".to_owned()),
            timeout_ms: 600_000,
            grace_ms: 10_000,
            ..step.spec
        },
        ..step
    }
}

/// The job's duration in milliseconds: between one and ten seconds.
fn duration(job: &Job) -> Millis {
    1_000 + u64::try_from(job.execution.0.as_u128() % 9_000).unwrap()
}

pub(crate) fn resident_bytes() -> f64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let resident = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
    resident.trim().trim_end_matches(" kB").trim().parse::<f64>().unwrap() * 1024.0
}

/// The CPU time of this process, so that other processes do not count. The kernel counts it in ticks of 10 ms.
fn processor_secs() -> f64 {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap();
    // The second field is the program's name in parentheses. User and system time are the 14th and 15th.
    let fields: Vec<&str> = stat.rsplit(')').next().unwrap().split_whitespace().collect();
    fields[11..13].iter().map(|ticks| ticks.parse::<f64>().unwrap() / 100.0).sum()
}
