//! Runs many schedules, on as many threads as the machine has CPUs. Each schedule runs on one thread.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::plan::{FIRST_HISTORY, HISTORY_KINDS, KINDS, Plan};
use crate::schedule::{self, Report};
use crate::shrink::shrink;

/// To check determinism, every schedule whose seed is a multiple of this runs twice, to compare the traces.
const TWICE_EVERY: u64 = 50;

/// Whether some schedules run twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Twice {
    Some,
    Never,
}

/// The results of many schedules.
#[derive(Debug, Default)]
pub struct Total {
    pub schedules: u64,
    /// Whether the schedules simulate the history of a repository.
    are_histories: bool,
    /// How many schedules ran twice with the same trace.
    pub twice: u64,
    /// The number of faults by kind.
    pub faults: BTreeMap<&'static str, u64>,
    /// For each thread, the first schedule that failed.
    pub failed: Vec<Failed>,
    pub took: Duration,
    pub simulated: Duration,
}

/// A schedule that failed.
#[derive(Debug)]
pub struct Failed {
    pub seed: u64,
    pub violations: Vec<String>,
}

/// A temporary directory, in memory if possible.
///
/// # Panics
/// If the directory cannot be created.
pub fn temp_dir() -> tempfile::TempDir {
    let memory = PathBuf::from("/dev/shm");
    let dir = if memory.is_dir() { tempfile::tempdir_in(memory) } else { tempfile::tempdir() };
    dir.expect("a directory for the disks of a schedule")
}

/// Runs the schedules of these seeds. Stops early when one has failed.
///
/// # Panics
/// If a thread panics.
pub fn run_all(first: u64, schedules: u64) -> Total {
    on_threads(first, schedules, Twice::Some, &|| ())
}

/// Runs each schedule once, on threads that call `prepare` first, for instance to break a rule. Does not compare
/// traces, so that only effects of the broken rule are found.
///
/// # Panics
/// If a thread panics.
pub fn run_all_with(first: u64, schedules: u64, prepare: &(dyn Fn() + Sync)) -> Total {
    on_threads(first, schedules, Twice::Never, prepare)
}

fn on_threads(first: u64, schedules: u64, twice: Twice, prepare: &(dyn Fn() + Sync)) -> Total {
    let next = AtomicU64::new(first);
    let end = first + schedules;
    let began = Instant::now();
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let totals: Vec<Total> = std::thread::scope(|scope| {
        let work = || {
            prepare();
            run_until(&next, end, twice)
        };
        let threads: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        threads.into_iter().map(|thread| thread.join().expect("a schedule panicked")).collect()
    });
    let mut sum = Total { took: began.elapsed(), are_histories: first >= FIRST_HISTORY, ..Total::default() };
    for total in totals {
        sum.add(total);
    }
    sum
}

/// Runs the next schedules until a thread has failed or all are done.
fn run_until(next: &AtomicU64, end: u64, twice: Twice) -> Total {
    let dir = temp_dir();
    let mut total = Total::default();
    loop {
        let seed = next.fetch_add(1, Ordering::Relaxed);
        if seed >= end {
            return total;
        }
        total.run(seed, dir.path(), twice);
        if !total.failed.is_empty() {
            next.store(end, Ordering::Relaxed); // stops the other threads, too
        }
    }
}

impl Total {
    /// Every kind of fault, and how often it struck.
    pub fn kinds(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let kinds = if self.are_histories { &HISTORY_KINDS[..] } else { &KINDS };
        kinds.iter().copied().map(|kind| (kind, self.faults.get(kind).copied().unwrap_or(0)))
    }

    /// Runs one schedule and adds its results.
    fn run(&mut self, seed: u64, dir: &Path, twice: Twice) {
        let plan = Plan::from_seed(seed);
        let Report { mut violations, faults, hash, took, .. } = schedule::run(&plan, dir, false);
        if twice == Twice::Some && seed.is_multiple_of(TWICE_EVERY) {
            if schedule::run(&plan, dir, false).hash == hash {
                self.twice += 1;
            } else {
                violations.push("the schedule ran twice with different traces".to_owned());
            }
        }
        let failed = (!violations.is_empty()).then_some(Failed { seed, violations });
        self.add(Self {
            schedules: 1,
            simulated: took,
            faults,
            failed: failed.into_iter().collect(),
            ..Self::default()
        });
    }

    /// Adds another set of results. The elapsed real time is left unchanged, because it is measured for the whole.
    fn add(&mut self, other: Self) {
        self.schedules += other.schedules;
        self.twice += other.twice;
        self.simulated += other.simulated;
        for (kind, count) in other.faults {
            *self.faults.entry(kind).or_default() += count;
        }
        self.failed.extend(other.failed);
    }
}

impl Failed {
    /// The shortest version of this schedule that still fails, and its result.
    pub fn shortest(&self) -> (Plan, Report) {
        let dir = temp_dir();
        let plan = shrink(&Plan::from_seed(self.seed), dir.path());
        let report = schedule::run(&plan, dir.path(), true);
        (plan, report)
    }

    /// The violations, the shortest schedule that fails, and its trace.
    pub fn explain(&self) -> String {
        let (plan, report) = self.shortest();
        let violations = if report.violations.is_empty() { &self.violations } else { &report.violations };
        let mut lines = vec![format!("seed {} fails: {}", self.seed, violations.join("\n  "))];
        lines.push(format!("the shortest schedule that fails:\n{plan}"));
        lines.push("its trace:".to_owned());
        lines.extend(report.trace);
        lines.push(format!("for the trace of the whole schedule: make test-sim SEED={}", self.seed));
        lines.join("\n")
    }
}
