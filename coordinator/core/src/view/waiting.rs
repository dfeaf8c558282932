//! The reasons for which a step can be waiting, as they are shown to users.

use longshore_protocol::capabilities::Capabilities;
use longshore_protocol::capacity::Size;
use longshore_protocol::{DatasetName, PoolName, RunId, StepName, WorkerId};

use crate::decide::{Core, group_member};
use crate::journal::{ImageName, JobQueue, Millis};
use crate::schedule::Lane;
use crate::state::{Run, Stage, is_of_row};

/// The next thing that a step waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WaitsFor {
    /// The step is waiting for these dependencies to pass.
    Steps(Vec<StepName>),
    /// The step is waiting for an older run in the same concurrency group to end.
    Run(RunId),
    /// The step is waiting for an equal step of the given run, which has different sources, to fill the cache (P36).
    EqualStep(RunId),
    /// A person's approval.
    Approval,
    /// The backoff of the step's retry.
    Backoff {
        /// The backoff's end, in milliseconds since the Unix epoch.
        until_ms: Millis,
    },
    /// The step is waiting for its parent's lost files to be rebuilt (P20).
    Rebuild {
        /// The step's parent.
        of: StepName,
    },
    /// The step is waiting for a worker that has its parent's files or could rebuild them.
    Files {
        /// The step's parent.
        of: StepName,
        /// The worker that had the files last.
        worker: WorkerId,
    },
    /// The step is waiting for the files that it starts from to be transferred to a host of its pool (P23).
    Transfer,
    /// The step is waiting for a worker to resolve its image name (P24).
    Image {
        /// The name.
        reference: String,
    },
    /// The step is waiting for a registry's rate limit on pulls to end (P24).
    Registry {
        /// The registry's host.
        registry: String,
        /// The seconds until a worker tries a pull again.
        probe_in_secs: u64,
    },
    /// The step is waiting for a free place in its concurrency group.
    Group {
        /// The group's name.
        group: String,
        /// The group's limit for this step.
        max: u32,
        /// The steps that occupy the group's places. Each keeps its place until its attempt has ended (P11).
        held_by: Vec<(RunId, StepName)>,
        /// The number of steps that wait ahead of this step.
        before: usize,
    },
    /// The step is waiting because its pool has no live worker.
    Worker {
        /// The pool.
        pool: PoolName,
    },
    /// The step is waiting because no worker of its pool has the capabilities that its run needs (P28).
    AbleWorker {
        /// The pool.
        pool: PoolName,
        /// What the workers lack.
        lacking: Capabilities,
    },
    /// The step is waiting for a worker that has its shared data sets (P39).
    Datasets {
        /// The pool.
        pool: PoolName,
        /// The data sets.
        names: Vec<DatasetName>,
        /// Whether some worker offers them, and is still reading them to find their versions.
        are_offered: bool,
    },
    /// The step is waiting because no worker of its pool has enough GPUs.
    Gpus {
        /// The pool.
        pool: PoolName,
        /// How many GPUs the step needs.
        wanted: u32,
        /// The most GPUs that any worker has.
        most: u32,
    },
    /// The step is waiting for memory, CPUs or GPUs. No suitable worker has enough for this step, or for a step ahead
    /// of it.
    Room {
        /// What the step needs.
        size: Size,
        /// The worker that reserves resources for the step, if the step is first in line.
        kept_by: Option<WorkerId>,
    },
    /// The step is waiting to be dispatched, because all job queues that it could go to are full.
    Turn {
        /// The pool.
        pool: PoolName,
        /// The slots of the pool's live workers that can run the step; 0 if none takes steps.
        slots: usize,
        /// Unclaimed jobs in the queue that the step waits for.
        queued: usize,
        /// The steps that wait for the same queue, this one included.
        waiting: usize,
        /// The step's priority: within a tenant, the highest goes first.
        priority: i32,
    },
    /// The step's job is on this queue, and is waiting for a worker to accept it.
    Claim(JobQueue),
}

impl Core {
    /// What a step is waiting for. `None` if a worker has accepted the step, or if the step has finished.
    pub fn waits_for(&self, id: RunId, index: usize) -> Option<WaitsFor> {
        let run = self.state.runs.get(&id)?;
        let step = run.steps.get(index)?;
        let last = step.attempts.last();
        let not_before = match step.stage {
            Stage::Settled | Stage::Ended => return None,
            Stage::Attempting => {
                let queue = last.filter(|attempt| attempt.owner.is_none())?.queue.clone()?;
                return Some(WaitsFor::Claim(queue));
            }
            Stage::Waiting { not_before } => not_before,
        };
        if step.blockers > 0 {
            let blocks =
                |before: &usize| run.blocks(*before, index) && run.dependents(*before).any(|after| after == index);
            let others: Vec<_> =
                if is_of_row(index) { run.steps_of_row(index).collect() } else { run.users_steps().collect() };
            let blockers = others.into_iter().filter(blocks).map(|before| run.planned(before).name.clone());
            return Some(WaitsFor::Steps(blockers.collect()));
        }
        if let Some(older) = self.run_before(id) {
            return Some(WaitsFor::Run(older));
        }
        if run.is_asking(index) {
            return Some(WaitsFor::Approval);
        }
        if let Some(lacking) = self.lacking(run, index) {
            return Some(WaitsFor::AbleWorker { pool: run.planned(index).spec.pool.clone(), lacking });
        }
        if let Some(waits) = self.awaited_datasets(run, index) {
            return Some(waits);
        }
        if let Some(most) = self.too_few_gpus(run, index) {
            let spec = &run.planned(index).spec;
            return Some(WaitsFor::Gpus { pool: spec.pool.clone(), wanted: spec.features.shape.gpus, most });
        }
        if let Some((registry, probe_in_secs)) = self.awaited_registry(run, index) {
            return Some(WaitsFor::Registry { registry, probe_in_secs });
        }
        if let Some(ImageName { reference, .. }) = self.awaited_image(id, index) {
            return Some(WaitsFor::Image { reference });
        }
        if self.waits_beside_image(run, index) {
            return Some(WaitsFor::Image { reference: run.image_name(index).reference });
        }
        if let Some(waits) = self.waits_for_turn(id, index) {
            return Some(waits);
        }
        if let Some(other) = self.deferred_to(id, index) {
            return Some(WaitsFor::EqualStep(other));
        }
        if self.demands.has_no_host(id, index) {
            return Some(WaitsFor::Transfer);
        }
        if run.parent(index).is_none() && run.image(index).is_some_and(|image| !image.resolved) {
            let ImageName { reference, pool } = run.image_name(index);
            return Some(if self.slots.of_pool(&pool).workers == 0 {
                WaitsFor::Worker { pool }
            } else {
                WaitsFor::Image { reference }
            });
        }
        if let Some(parent) = run.control_parent(index).filter(|parent| run.open_rebuild(*parent).is_some()) {
            return Some(WaitsFor::Rebuild { of: run.planned(parent).name.clone() });
        }
        if let Some(parent) = run.parent(index) {
            let of = run.planned(parent).name.clone();
            if run.open_rebuild(parent).is_some() {
                return Some(WaitsFor::Rebuild { of });
            }
            if self.stranded.contains(&(id, index))
                && let Some(files) = &run.steps[parent].files
            {
                return Some(WaitsFor::Files { of, worker: files.worker.clone() });
            }
        }
        Some(WaitsFor::Backoff { until_ms: not_before })
    }

    /// If one of a step's data set rows is waiting for a rate-limited registry, returns that as the step's reason for
    /// waiting.
    pub(super) fn registry_awaited_by_rows(&self, run: &Run, index: usize) -> Option<WaitsFor> {
        run.rows.head_of(index)?;
        let waiting = run.steps.of_rows.iter().filter(|(_, row)| matches!(row.stage, Stage::Waiting { .. }));
        let mut own = waiting.map(|(row, _)| *row).filter(|row| run.node(*row) == index);
        let (registry, probe_in_secs) = own.find_map(|row| self.awaited_registry(run, row))?;
        Some(WaitsFor::Registry { registry, probe_in_secs })
    }

    fn waits_for_room(&self, id: RunId, index: usize, lane: &Lane) -> Option<WaitsFor> {
        let size = self.state.runs[&id].size(index);
        let keeper = self.reservations.worker_of(lane);
        let is_own = |worker: &&WorkerId| {
            self.reservations.at(worker).iter().any(|held| (held.step.run, held.step.step) == (id, index))
        };
        let fits_nowhere = self.sized(id, index).is_some_and(|step| {
            self.hosts_for(&step).next().is_some()
                && !self.hosts_for(&step).any(|(worker, _)| self.may_queue(worker, Some(&step)))
        });
        (keeper.is_some() || fits_nowhere).then(|| WaitsFor::Room { size, kept_by: keeper.filter(is_own).cloned() })
    }

    /// Explains the wait of a step that is in line for its concurrency group or for dispatch. `None` for any other
    /// step.
    fn waits_for_turn(&self, id: RunId, index: usize) -> Option<WaitsFor> {
        let run = &self.state.runs[&id];
        let planned = run.planned(index);
        if let Some((name, group_member)) = group_member(run, id, index)
            && let Some(before) = self.groups.position(&name, &group_member)
        {
            let holders = self.groups.holders(&name);
            let held_by =
                holders.filter_map(|(run, step)| Some((run, self.state.runs.get(&run).map(|of| of.log_name(step))?)));
            return Some(WaitsFor::Group {
                group: name.1.clone(),
                max: group_member.max,
                held_by: held_by.collect(),
                before,
            });
        }
        let lane = self.ready.lane_of(id, index)?;
        let pool = lane.pool().clone();
        if self.slots.of_pool(&pool).workers == 0 {
            return Some(WaitsFor::Worker { pool });
        }
        if let Some(room) = self.waits_for_room(id, index, lane) {
            return Some(room);
        }
        let queued = match &**lane {
            Lane::Pool(pool) => self.queued_in(pool),
            Lane::Able(pool, needs, _) => self.slots.able(pool, needs.clone()).map(|(_, slots)| slots.queued).sum(),
            Lane::Engine(_, engine, _) => {
                let queues = self.slots.beside(engine).map(|worker| JobQueue::Worker(worker.clone()));
                queues.map(|queue| self.fleet.queues.len(&queue)).sum()
            }
            Lane::Worker(_, worker, _) => self.fleet.queues.len(&JobQueue::Worker(worker.clone())),
        };
        let waiting = self.ready.len(lane);
        let priority = planned.priority;
        let needs = if let Lane::Able(_, needs, _) = &**lane { needs.clone() } else { run.pipeline.needs.into() };
        let slots = self.slots.able(&pool, needs).map(|(_, slots)| slots.slots).sum();
        Some(WaitsFor::Turn { pool, slots, queued, waiting, priority })
    }
}
