//! What all simulated parts of one schedule share: random numbers, random faults, the trace, and the violations found
//! so far.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use longshore_protocol::process::simulated::Process;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::live_checks::{LiveChecks, Violation};
use crate::plan::Noise;
use crate::rng::Rng;

/// The world of one schedule. Clones refer to the same one.
#[derive(Clone)]
pub struct World(Arc<Inner>);

struct Inner {
    began: Instant,
    rng: Mutex<Rng>,
    noise: Mutex<Noise>,
    counts: Mutex<BTreeMap<&'static str, u64>>,
    trace: Mutex<Trace>,
    checks: Mutex<LiveChecks>,
    violations: Mutex<Vec<Violation>>,
}

/// Everything that happened, as a hash, and as lines if somebody wants to read them.
struct Trace {
    hash: u64,
    verbose: bool,
    lines: Vec<String>,
}

impl std::fmt::Debug for World {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("World")
    }
}

impl World {
    /// A world whose trace keeps its lines only if it is `verbose`.
    pub fn new(rng: Rng, noise: Noise, verbose: bool) -> Self {
        Self(Arc::new(Inner {
            began: Instant::now(),
            rng: Mutex::new(rng),
            noise: Mutex::new(noise),
            counts: Mutex::default(),
            trace: Mutex::new(Trace { hash: 0xcbf2_9ce4_8422_2325, verbose, lines: Vec::new() }),
            checks: Mutex::default(),
            violations: Mutex::default(),
        }))
    }

    /// The random numbers.
    pub fn rng(&self) -> MutexGuard<'_, Rng> {
        lock(&self.0.rng)
    }

    /// The time since the start.
    pub fn elapsed(&self) -> Duration {
        self.0.began.elapsed()
    }

    /// Stops all random faults.
    pub fn stop_noise(&self) {
        *lock(&self.0.noise) = Noise::default();
    }

    /// Whether a random fault strikes now. Counts it if so.
    pub fn strikes(&self, kind: &'static str, chance: impl Fn(&Noise) -> u64) -> bool {
        let chance = chance(&lock(&self.0.noise));
        let strikes = self.rng().permille(chance);
        if strikes {
            self.count(kind);
        }
        strikes
    }

    /// Called before and after each side effect of a process. A random fault may kill the process here.
    pub fn point(&self, process: &Process) {
        if !process.is_dead() && self.strikes("killed between two effects", |noise| noise.killed) {
            self.note("killed", 0, || format!("{} is killed here", process.name()));
            process.kill();
        }
    }

    /// Counts one of the [`KINDS`](crate::plan::KINDS), or an event that is too rare to be expected in random schedules.
    pub fn count(&self, kind: &'static str) {
        *lock(&self.0.counts).entry(kind).or_default() += 1;
        self.note(kind, 0, || format!("counted: {kind}"));
    }

    /// The number of faults by kind.
    pub fn counts(&self) -> BTreeMap<&'static str, u64> {
        lock(&self.0.counts).clone()
    }

    /// Adds an event to the trace. `what` and `number` go into the hash, `line` is for people.
    pub fn note(&self, what: &'static str, number: u64, line: impl FnOnce() -> String) {
        let at = self.elapsed().as_millis();
        let mut trace = lock(&self.0.trace);
        let mut hash = trace.hash;
        let numbers = u64::try_from(at).unwrap_or(u64::MAX).to_le_bytes().into_iter().chain(number.to_le_bytes());
        for byte in what.bytes().chain(numbers) {
            hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3); // FNV-1a
        }
        trace.hash = hash;
        if trace.verbose {
            let line = format!("{:>8}.{:03} {}", at / 1_000, at % 1_000, line());
            trace.lines.push(line);
        }
    }

    /// The hash of the trace.
    pub fn hash(&self) -> u64 {
        lock(&self.0.trace).hash
    }

    /// The lines of the trace.
    pub fn lines(&self) -> Vec<String> {
        lock(&self.0.trace).lines.clone()
    }

    /// Updates the live checks and records the violations that they return.
    pub fn check<V: IntoIterator<Item = Violation>>(&self, check: impl FnOnce(&mut LiveChecks) -> V) {
        let found = check(&mut lock(&self.0.checks));
        for violation in found {
            self.violated(violation);
        }
    }

    /// What the live checks have counted.
    pub fn counted(&self, count: impl FnOnce(&LiveChecks) -> usize) -> usize {
        count(&lock(&self.0.checks))
    }

    /// Records a broken rule or promise.
    pub fn violated(&self, violation: Violation) {
        self.note("violation", 0, || format!("VIOLATION: {violation}"));
        lock(&self.0.violations).push(violation);
    }

    /// All violations, in the order in which they were found.
    pub fn violations(&self) -> Vec<Violation> {
        lock(&self.0.violations).clone()
    }
}

/// Hashes a message's bytes, for the trace.
pub fn digest(bytes: &[u8]) -> u64 {
    bytes.iter().fold(bytes.len() as u64, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

pub fn lock<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}

/// Runs work that belongs to the broker or the database. A real process would only wait for it, so it does not count as
/// the process's CPU time.
pub fn elsewhere<T>(process: Option<&Process>, work: impl FnOnce() -> T) -> T {
    match process {
        Some(process) => process.elsewhere(work),
        None => work(),
    }
}
