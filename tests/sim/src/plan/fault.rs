//! Faults: those that a plan schedules for a certain time, and noise, which strikes at random.

use super::StorageFault;
use crate::rng::Rng;

/// Faults that strike at random. Each number is the probability, in thousandths, for one publish, ack, transaction or
/// effect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Noise {
    /// The connection breaks before the whole batch has arrived.
    pub publish_lost: u64,
    /// The connection breaks before the confirm is back.
    pub confirm_lost: u64,
    /// A message arrives twice.
    pub repeated: u64,
    /// The connection breaks before an ack has arrived.
    pub ack_lost: u64,
    /// A message takes up to two seconds.
    pub delayed: u64,
    /// A transaction fails and writes nothing.
    pub save_failed: u64,
    /// A transaction is written, but its answer is lost.
    pub save_unanswered: u64,
    /// A transaction takes up to four seconds.
    pub save_slow: u64,
    /// A process is killed before or after an effect.
    pub killed: u64,
}

/// A fault of one part of the system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// SIGKILL. The process restarts after `ms`.
    KillCoordinator {
        which: usize,
        ms: u64,
    },
    KillWorker {
        which: usize,
        ms: u64,
    },
    /// A worker's host crashes with all its containers. The worker restarts after `ms`.
    CrashHost {
        which: usize,
        ms: u64,
    },
    /// SIGSTOP, and SIGCONT after `ms`.
    FreezeCoordinator {
        which: usize,
        ms: u64,
    },
    FreezeWorker {
        which: usize,
        ms: u64,
    },
    /// A network partition for `ms`. Messages to the process are lost if `hears` is false, and messages from it are
    /// lost if `speaks` is false.
    PartitionCoordinator {
        which: usize,
        hears: bool,
        speaks: bool,
        ms: u64,
    },
    PartitionWorker {
        which: usize,
        hears: bool,
        speaks: bool,
        ms: u64,
    },
    /// The wall clock of the host is changed.
    ClockOfCoordinator {
        which: usize,
        by_ms: i64,
    },
    ClockOfWorker {
        which: usize,
        by_ms: i64,
    },
    RestartBroker {
        ms: u64,
    },
    MemoryAlarm {
        ms: u64,
    },
    /// The store answers no request for `ms`.
    StoreDown {
        ms: u64,
    },
    RestartEngine {
        which: usize,
    },
    /// Every call to the Engine takes a second or more.
    SlowHost {
        which: usize,
        ms: u64,
    },
    /// The next call of one kind to the Engine fails.
    EngineError {
        which: usize,
        call: usize,
    },
    /// All queues of one kind are emptied.
    Purge {
        kind: usize,
    },
    /// All queues of one kind are deleted.
    Delete {
        kind: usize,
    },
    /// SIGTERM. The worker restarts after it has ended.
    Drain {
        which: usize,
        ms: u64,
    },
    Storage {
        which: usize,
        fault: StorageFault,
    },
}

/// The names of all counters: first every kind of scheduled or random fault, then the things that the fleet must do at
/// least once for the checks to be meaningful.
pub const KINDS: [&str; 53] = [
    "message lost before its confirm",
    "confirm lost",
    "message repeated",
    "message delayed",
    "ack lost",
    "transaction failed",
    "transaction without an answer",
    "slow disk under the store",
    "killed between two effects",
    "coordinator killed",
    "worker killed",
    "host crashed",
    "coordinator frozen",
    "worker frozen",
    "coordinator cut off",
    "coordinator cut off one way",
    "worker cut off",
    "worker cut off one way",
    "coordinator's clock set",
    "worker's clock set",
    "broker restarted",
    "broker's memory alarm",
    "store down",
    "engine restarted",
    "slow host",
    "engine error",
    "queues emptied",
    "queues deleted",
    "worker drained",
    "export or load failed",
    "export damaged",
    "host crashed in a transfer",
    "blobs removed",
    "snapshot removed",
    "image removed",
    "disk above its high mark",
    "disk full",
    "run cancelled",
    "run retried",
    "snapshot moved",
    "image moved",
    "transfer failed",
    "container reused by a sibling",
    "cache hit",
    "equal step followed",
    "attempt detached",
    "eviction allowed",
    "row opened",
    "row retried",
    "command found again",
    "sandbox resumed",
    "sandbox forked",
    "sandbox lost",
];

impl Noise {
    /// Each kind is absent in three of four schedules, so that schedules differ in kind and not only in degree.
    pub(super) fn random(rng: &mut Rng) -> Self {
        let mut some = |most: u64| if rng.permille(250) { 1 + rng.below(most) } else { 0 };
        Self {
            publish_lost: some(80),
            confirm_lost: some(80),
            repeated: some(200),
            ack_lost: some(80),
            delayed: some(100),
            save_failed: some(30),
            save_unanswered: some(30),
            save_slow: some(40),
            killed: some(14),
        }
    }
}

impl Fault {
    /// Its kind, one of [`KINDS`].
    pub fn kind(&self) -> &'static str {
        match self {
            Self::KillCoordinator { .. } => "coordinator killed",
            Self::KillWorker { .. } => "worker killed",
            Self::CrashHost { .. } => "host crashed",
            Self::FreezeCoordinator { .. } => "coordinator frozen",
            Self::FreezeWorker { .. } => "worker frozen",
            Self::PartitionCoordinator { hears: false, speaks: false, .. } => "coordinator cut off",
            Self::PartitionCoordinator { .. } => "coordinator cut off one way",
            Self::PartitionWorker { hears: false, speaks: false, .. } => "worker cut off",
            Self::PartitionWorker { .. } => "worker cut off one way",
            Self::ClockOfCoordinator { .. } => "coordinator's clock set",
            Self::ClockOfWorker { .. } => "worker's clock set",
            Self::RestartBroker { .. } => "broker restarted",
            Self::MemoryAlarm { .. } => "broker's memory alarm",
            Self::StoreDown { .. } => "store down",
            Self::RestartEngine { .. } => "engine restarted",
            Self::SlowHost { .. } => "slow host",
            Self::EngineError { .. } => "engine error",
            Self::Purge { .. } => "queues emptied",
            Self::Delete { .. } => "queues deleted",
            Self::Drain { .. } => "worker drained",
            Self::Storage { fault, .. } => fault.kind(),
        }
    }

    pub(super) fn random(rng: &mut Rng, coordinators: u64, workers: u64) -> Self {
        let worker = rng.index(workers);
        let coordinator = rng.index(coordinators);
        // Some faults are shorter than a lease, some longer.
        let ms = if rng.permille(600) { rng.between(100, 6_000) } else { rng.between(6_000, 30_000) };
        let by_ms = |rng: &mut Rng| {
            let by = i64::try_from(rng.between(1_000, 7_200_000)).unwrap_or_default();
            if rng.permille(500) { by } else { -by }
        };
        let (hears, speaks) = *rng.one_of(&[(false, false), (false, true), (true, false)]);
        match rng.below(21) {
            0 => Self::KillCoordinator { which: coordinator, ms },
            1 | 2 => Self::KillWorker { which: worker, ms },
            3 => Self::CrashHost { which: worker, ms },
            4 | 19 => Self::FreezeCoordinator { which: coordinator, ms },
            5 | 6 => Self::FreezeWorker { which: worker, ms },
            7 => Self::PartitionCoordinator { which: coordinator, hears, speaks, ms },
            8 | 9 => Self::PartitionWorker { which: worker, hears, speaks, ms },
            10 => Self::ClockOfCoordinator { which: coordinator, by_ms: by_ms(rng) },
            11 => Self::ClockOfWorker { which: worker, by_ms: by_ms(rng) },
            12 => Self::RestartBroker { ms: ms.min(12_000) },
            13 => Self::MemoryAlarm { ms },
            14 => Self::StoreDown { ms: ms.min(12_000) },
            15 => Self::RestartEngine { which: worker },
            16 if rng.permille(500) => Self::SlowHost { which: worker, ms },
            16 => Self::EngineError { which: worker, call: rng.index(64) },
            17 => Self::Delete { kind: rng.index(6) },
            18 => Self::Purge { kind: rng.index(6) },
            _ => Self::Drain { which: worker, ms },
        }
    }
}
