//! The program behind `make test-sim`: runs many schedules and prints a summary, or one schedule and prints its trace.

use std::process::ExitCode;
use std::time::Duration;

use longshore_sim::plan::Plan;
use longshore_sim::runner::{run_all, temp_dir};
use longshore_sim::scale::{FILES, measure};
use longshore_sim::schedule;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// With mimalloc, an eighth more schedules run in the same time than with the C library's allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const USAGE: &str = "longshore-sim schedules [FIRST] COUNT | look FIRST COUNT | seed SEED | scale WORKERS STEPS ROUNDS";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let Some((command, numbers)) = args.split_first() else { return usage() };
    let Ok(numbers) = numbers.iter().map(|text| text.parse::<u64>()).collect::<Result<Vec<_>, _>>() else {
        return usage();
    };
    match (command.as_str(), numbers.as_slice()) {
        ("seed", [seed]) => run_one(*seed),
        ("schedules", [count]) => run_many(0, *count),
        ("schedules", [first, count]) => run_many(*first, *count),
        ("look", [first, count]) => list_failures(*first, *count),
        ("scale", [workers, steps, rounds]) => measure_scale(*workers, *steps, *rounds),
        _ => usage(),
    }
}

fn usage() -> ExitCode {
    eprintln!("{USAGE}");
    ExitCode::from(2)
}

fn exit_code(success: bool) -> ExitCode {
    if success { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// `make test-sim SEED=n`: one schedule with its trace.
fn run_one(seed: u64) -> ExitCode {
    let plan = Plan::from_seed(seed);
    println!("{plan}");
    let report = schedule::run(&plan, temp_dir().path(), true);
    for line in &report.trace {
        println!("{line}");
    }
    let seconds = report.took.as_secs();
    let hash = report.hash;
    let violations = report.violations.len();
    println!("{seconds} s simulated, trace {hash:016x}, violations: {violations}");
    exit_code(violations == 0)
}

/// `make test-sim`: many schedules. Fails if one fails, or if a kind of fault never struck.
fn run_many(first: u64, count: u64) -> ExitCode {
    let total = run_all(first, count);
    for (kind, count) in total.kinds() {
        println!("{kind:<36} {count:>9}");
    }
    println!("schedules: {}, {} of them twice with the same trace", total.schedules, total.twice);
    println!("violations: {}", total.failed.len());
    println!("seconds: {:.1}, {} simulated", total.took.as_secs_f64(), total.simulated.as_secs());
    for failed in &total.failed {
        println!("{}", failed.explain());
    }
    exit_code(total.failed.is_empty() && total.kinds().all(|(_, count)| count > 0))
}

/// Runs all schedules and prints one line for each that fails, for quick checks during development.
fn list_failures(first: u64, count: u64) -> ExitCode {
    let dir = temp_dir();
    let mut failed = 0;
    for seed in first..first + count {
        let report = schedule::run(&Plan::from_seed(seed), dir.path(), false);
        if !report.violations.is_empty() {
            failed += 1;
            println!("seed {seed}: {}", report.violations.join("; ").chars().take(600).collect::<String>());
        }
    }
    println!("{failed} of {count} fail");
    exit_code(failed == 0)
}

/// `make bench`: the coordinator's processor time for a step, in µs.
fn measure_scale(workers: u64, steps: u64, rounds: u64) -> ExitCode {
    let limit = getrlimit(Resource::Nofile);
    let needed = 100 + FILES * workers;
    let raised = Rlimit { current: limit.maximum, ..limit };
    if limit.maximum.is_some_and(|maximum| maximum < needed) || setrlimit(Resource::Nofile, raised).is_err() {
        eprintln!(
            "longshore-sim: {workers} workers open up to {needed} files, which the limit does not allow; see `ulimit -Hn`"
        );
        return ExitCode::FAILURE;
    }
    let count = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
    let mut passed = 0;
    let mut coordinator = Duration::ZERO;
    for _ in 0..rounds {
        let measured = measure(count(workers), count(steps), temp_dir().path());
        passed += measured.steps;
        coordinator += measured.coordinator;
    }
    println!("{:.2}", coordinator.as_secs_f64() * 1e6 / passed as f64);
    ExitCode::SUCCESS
}
