//! Collects the in-memory facts about a step that the journal does not record, such as its queue position, for
//! `longshore why`.

use longshore_protocol::{EngineId, ExecutionId, RunId, WorkerId};

use super::waiting::WaitsFor;
use crate::decide::Core;
use crate::journal::Millis;
use crate::state::AttemptKey;

/// A step's current scheduling status, which the journal does not record. Some times are in ticks. A tick is a message
/// that the coordinator sends to itself through the broker once a second (P8).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LiveStep {
    /// The time of the request.
    pub now_ms: Millis,
    /// What the step is waiting for. `None` once a worker has accepted the step.
    pub waits: Option<WaitsFor>,
    /// Live workers of the step's pool.
    pub workers: u32,
    /// The free slots of the pool's live workers, as last reported.
    pub slots_free: u32,
    /// The number of unclaimed jobs ahead of the step's job in the queue.
    pub queue_before: Option<u64>,
    /// If the step's job has left the queue but no worker has accepted it, the number of ticks until the job counts as
    /// lost (P6).
    pub gone_in_ticks: Option<u64>,
    /// Ticks since the last heartbeat of the attempt's owner.
    pub owner_silent_ticks: u64,
    /// The length of a lease.
    pub lease_ticks: u64,
    /// P15: whether the step's buffered output has used up the disk space that the worker allows it.
    pub output_full: bool,
    /// The step's worker has claimed it, and waits until other steps free enough memory, CPUs or GPUs.
    pub needs_room: bool,
    /// P20: set if the parent step's files still exist, but no live worker can use or rebuild them.
    pub reach: Option<Reach>,
}

/// The location of files that no step can reach.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reach {
    /// The Engine.
    pub engine: EngineId,
    /// The worker that wrote the files.
    pub worker: WorkerId,
    /// Whether the worker that wrote the files is alive, although it cannot run the step.
    pub alive: bool,
}

impl Core {
    /// Returns a step's current scheduling status. `None` if the step does not exist or its run is no longer in memory.
    pub fn present(&self, id: RunId, execution: ExecutionId, now: Millis) -> Option<LiveStep> {
        let run = self.state.runs.get(&id)?;
        let index = run.find(&execution)?;
        let step = &run.steps[index];
        let pool = &run.planned(index).spec.pool;
        let serving = self.state.workers.iter().filter(|(_, worker)| worker.alive && worker.hello.pool == *pool);
        let (workers, slots_free) =
            serving.fold((0, 0), |(count, free), (id, _)| (count + 1, free + self.fleet.slots_free(id).unwrap_or(0)));
        let key = AttemptKey { run: id, step: index, attempt: step.last() };
        let position = self.fleet.queues.position(key);
        let deadline = u64::from(self.config.accept_deadline_ticks);
        let attempt = step.attempts.last().filter(|attempt| attempt.end.is_none());
        let owner = attempt.and_then(|attempt| attempt.owner.as_ref());
        let files = run.parent(index).and_then(|parent| run.available_files(parent));
        let has_able_worker = || self.lacking(run, index).is_none() && self.too_few_gpus(run, index).is_none();
        let out_of_reach = files.filter(|_| self.stranded.contains(&(id, index)) && has_able_worker());
        Some(LiveStep {
            now_ms: now,
            waits: self.registry_awaited_by_rows(run, index).or_else(|| self.waits_for(id, index)),
            workers,
            slots_free,
            queue_before: position.map(|(before, _)| before),
            gone_in_ticks: position
                .and_then(|(_, suspect)| suspect)
                .map(|since| (since + deadline).saturating_sub(self.fleet.tick)),
            owner_silent_ticks: owner.map_or(0, |owner| self.fleet.silence(owner)),
            lease_ticks: u64::from(self.config.lease_ticks),
            output_full: owner.is_some_and(|owner| self.fleet.is_full(owner, &self.state.attempt_id(key))),
            needs_room: owner.is_some_and(|owner| self.fleet.needs_room(owner, &self.state.attempt_id(key))),
            reach: out_of_reach.map(|files| Reach {
                engine: files.engine.clone(),
                worker: files.worker.clone(),
                alive: self.state.workers.get(&files.worker).is_some_and(|worker| worker.alive),
            }),
        })
    }
}
