//! Injects faults into a fleet, and ends them.

use std::time::Duration;

use longshore_engine::EngineError;

use super::{CALLS_MS, Fleet, Member, set_usual_speed};
use crate::plan::Fault;
use crate::world::lock;

/// Calls of an Engine that may fail.
const FAILING_CALLS: [&str; 15] = [
    "create",
    "start",
    "commit",
    "destroy",
    "clean",
    "ensure_image",
    "exit",
    "stop",
    "snapshot_exists",
    "containers",
    "remove_snapshot",
    "reset",
    "ping",
    "find_image",
    "layers_present",
];

/// Queues that may be emptied or deleted. The fleet must recover their messages.
const QUEUES: [&str; 6] = ["jobs", "events", "events", "output", "output", "control"];

impl Fleet {
    /// Injects a fault and waits until it ends. Counts it, unless there was no process that it could strike.
    pub async fn inject(&self, fault: Fault) {
        let world = &self.0.world;
        world.note("fault", 0, || format!("fault: {fault:?}"));
        let broker = &self.0.broker;
        let database = &self.0.database;
        let engine = |which: usize| &self.0.workers[which].engine;
        let struck = match fault {
            Fault::KillCoordinator { which, ms } => self.kill_for(Member::Coordinator(which), ms),
            Fault::KillWorker { which, ms } => self.kill_for(Member::Worker(which), ms),
            Fault::CrashHost { which, ms } => {
                engine(which).crash();
                self.kill_for(Member::Worker(which), ms);
                true
            }
            Fault::FreezeCoordinator { which, ms } => self.freeze(Member::Coordinator(which), ms).await,
            Fault::FreezeWorker { which, ms } => self.freeze(Member::Worker(which), ms).await,
            Fault::PartitionCoordinator { which, hears, speaks, ms } => {
                self.partition(Member::Coordinator(which), hears, speaks, ms).await
            }
            Fault::PartitionWorker { which, hears, speaks, ms } => {
                self.partition(Member::Worker(which), hears, speaks, ms).await
            }
            Fault::ClockOfCoordinator { which, by_ms } => self.change_clock(Member::Coordinator(which), by_ms),
            Fault::ClockOfWorker { which, by_ms } => self.change_clock(Member::Worker(which), by_ms),
            Fault::RestartBroker { ms } => {
                self.switch(ms, |down| if down { broker.stop() } else { broker.start() }).await
            }
            Fault::MemoryAlarm { ms } => self.switch(ms, |alarm| broker.set_alarm(alarm)).await,
            Fault::StoreDown { ms } => self.switch(ms, |down| database.set_down(down)).await,
            Fault::Purge { kind } => {
                broker.purge(QUEUES[kind % QUEUES.len()]);
                true
            }
            Fault::Delete { kind } => {
                broker.delete_all(QUEUES[kind % QUEUES.len()]);
                true
            }
            Fault::RestartEngine { which } => {
                engine(which).crash();
                true
            }
            Fault::SlowHost { which, ms } => self.slow_down(which, ms).await,
            Fault::EngineError { which, call } => {
                engine(which).fail_next(FAILING_CALLS[call / 2 % FAILING_CALLS.len()], engine_error(call));
                true
            }
            Fault::Storage { which, fault } => self.inject_storage(which, fault).await,
            Fault::Drain { which, .. } => {
                let running = lock(&self.0.workers[which].machine.running).as_ref().map(|it| it.shutdown.clone());
                running.map(|shutdown| shutdown.cancel()).is_some()
            }
        };
        if struck {
            world.count(fault.kind());
        }
    }

    /// Ends all faults. Whatever is down, stopped or cut off recovers.
    pub fn heal(&self) {
        *lock(&self.0.healed) = true;
        self.0.world.stop_noise();
        for host in &self.0.workers {
            host.engine.heal();
            set_usual_speed(&host.engine);
        }
        self.0.world.note("healed", 0, || "all faults end".to_owned());
    }

    pub(super) fn kill_for(&self, member: Member, ms: u64) -> bool {
        let runs = self.running(member).is_some();
        self.restart(member, ms);
        runs
    }

    async fn freeze(&self, member: Member, ms: u64) -> bool {
        let Some((process, client)) = self.running(member) else { return false };
        let freeze = |frozen: bool| {
            if frozen {
                process.freeze();
            } else {
                process.thaw();
            }
            self.0.broker.set_absent(client, frozen);
        };
        self.switch(ms, freeze).await
    }

    async fn partition(&self, member: Member, hears: bool, speaks: bool, ms: u64) -> bool {
        let Some((_, client)) = self.running(member) else { return false };
        self.switch(ms, |cut| self.0.broker.partition(client, hears || !cut, speaks || !cut)).await
    }

    fn change_clock(&self, member: Member, by_ms: i64) -> bool {
        let clock_ms = match member {
            Member::Coordinator(which) => &self.0.coordinators[which].clock_ms,
            Member::Worker(which) => &self.0.workers[which].machine.clock_ms,
        };
        *lock(clock_ms) += by_ms;
        self.running(member).map(|(process, _)| process.set_clock_by(by_ms)).is_some()
    }

    async fn slow_down(&self, which: usize, ms: u64) -> bool {
        let engine = &self.0.workers[which].engine;
        let slow_down = |slow: bool| {
            if !slow {
                return set_usual_speed(engine);
            }
            for (call, usual_ms) in CALLS_MS {
                engine.takes(call, Duration::from_millis(usual_ms * 30 + 500));
            }
        };
        self.switch(ms, slow_down).await
    }

    /// Switches a fault on, waits, and switches it off.
    pub(super) async fn switch(&self, ms: u64, fault: impl Fn(bool)) -> bool {
        fault(true);
        self.pass_tenths(ms.div_ceil(100)).await;
        fault(false);
        true
    }
}

pub(super) fn engine_error(call: usize) -> EngineError {
    if call.is_multiple_of(2) {
        EngineError::Unreachable { address: "sim".to_owned(), reason: "it was reset".to_owned() }
    } else {
        // P37: an error that says nothing about its cause would count against a row.
        EngineError::Refused { operation: "sim", status: 500, reason: "input/output error".to_owned() }
    }
}
