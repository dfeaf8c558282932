//! The queue: for each pool and tenant, what waits, since when, and why.

use std::collections::{BTreeMap, BTreeSet};

use longshore_protocol::{PoolName, RunId, StepName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::decide::{Bucket, Core, Hold};
use crate::journal::Millis;

/// How many runs are named for one pool, tenant and reason. The limit keeps the view's cost independent of how many
/// steps wait.
const RUNS_MAX: usize = 10;

/// The steps that have not started although their dependencies have ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct QueueView {
    /// When the leader has built this view, which can be a second before the request.
    pub at_ms: Millis,
    /// The pools that have a live worker or a waiting step, by name.
    pub pools: Vec<PoolQueue>,
}

/// What waits in one pool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PoolQueue {
    /// The pool's name.
    pub pool: PoolName,
    /// The number of live workers.
    pub workers: usize,
    /// The slots of the workers that take steps.
    pub slots: usize,
    /// How many of those slots are free.
    pub slots_free: usize,
    /// The tenants that have a waiting step and that the caller may see, by name.
    pub tenants: Vec<TenantQueue>,
    /// How many steps of all other tenants wait for a worker of this pool.
    pub steps_of_others: u64,
}

/// What one tenant has waiting in one pool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TenantQueue {
    /// The tenant's name.
    pub tenant: String,
    /// How many of the pool's slots the tenant's steps occupy.
    pub slots_used: u64,
    /// The waiting steps, grouped by reason.
    pub waiting: Vec<WaitingSteps>,
}

/// The steps of one pool and tenant that wait for the same reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WaitingSteps {
    /// What the steps wait for.
    pub reason: WaitReason,
    /// The number of steps. For the reason `rows`, the number of rows.
    pub count: u64,
    /// Since when the oldest step has waited, for this reason or an earlier one.
    pub since_ms: Millis,
    /// The ten runs whose steps have waited longest, the oldest first.
    pub runs: Vec<WaitingRun>,
}

/// One run's part of a group of waiting steps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WaitingRun {
    /// The run's id.
    pub run: RunId,
    /// The pipeline's name.
    pub name: String,
    /// The run's oldest step in the group.
    pub step: StepName,
    /// The number of the run's steps in the group. For the reason `rows`, the number of rows.
    pub count: u64,
    /// Since when that step has waited.
    pub since_ms: Millis,
}

/// What a step in the queue waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum WaitReason {
    /// The pool has no live worker.
    NoWorker,
    /// No worker of the pool takes steps, for example because all are drained or their disks are full.
    WorkersUnavailable,
    /// The pool's workers are too old for the step, or have too few GPUs.
    AbleWorker,
    /// The slots that could run the step are busy.
    Slot,
    /// The pool has a free slot, but no host has one together with enough free memory, CPUs or GPUs.
    Resources,
    /// The pool has a free slot, but the step waits for the host that has its files or its image.
    Host,
    /// The pool has a free slot, and the step's job is on a queue, where no worker has claimed it yet.
    Claim,
    /// No live worker of the pool can get or rebuild the files that the step starts from.
    Files,
    /// A host is fetching the files that the step starts from.
    Transfer,
    /// The files that the step starts from were lost, and are being rebuilt.
    Rebuild,
    /// A worker is looking for the step's image, or pulling it.
    Image,
    /// The registry of the step's image limits the rate of pulls.
    Registry,
    /// The step may be able to reuse the result of an equal step.
    Cache,
    /// The step's concurrency group is full.
    ConcurrencyGroup,
    /// An older run of the same concurrency group has not ended.
    OlderRun,
    /// A person must approve the step.
    Approval,
    /// The backoff before the step's next attempt has not passed.
    Backoff,
    /// These rows of a data set start when earlier rows have ended.
    Rows,
}

impl WaitReason {
    /// Whether more workers, or other workers, would end the wait.
    pub fn is_for_worker(self) -> bool {
        matches!(
            self,
            Self::NoWorker
                | Self::WorkersUnavailable
                | Self::AbleWorker
                | Self::Slot
                | Self::Resources
                | Self::Host
                | Self::Claim
                | Self::Files
        )
    }
}

/// The buckets of one pool and tenant.
type Buckets<'a> = Vec<(&'a Hold, &'a Bucket)>;

impl Core {
    /// The queue of all tenants. The cost depends on the number of pools and tenants, and not on the number of steps.
    pub fn queue(&self, now: Millis) -> QueueView {
        let served = self.slots.pools().filter(|pool| self.slots.of_pool(pool).workers > 0);
        let mut pools: BTreeMap<_, BTreeMap<&str, Buckets<'_>>> = served.map(|pool| (pool, BTreeMap::new())).collect();
        for (key, bucket) in self.backlog.buckets() {
            pools.entry(&key.pool).or_default().entry(&key.tenant).or_default().push((&key.hold, bucket));
        }
        let pools = pools.into_iter().map(|(pool, tenants)| {
            let slots = self.slots.of_pool(pool);
            PoolQueue {
                pool: pool.clone(),
                workers: slots.workers,
                slots: slots.slots,
                slots_free: slots.spare,
                tenants: tenants.iter().map(|(tenant, buckets)| self.tenant_queue(pool, tenant, buckets)).collect(),
                steps_of_others: 0,
            }
        });
        QueueView { at_ms: now, pools: pools.collect() }
    }

    fn tenant_queue(&self, pool: &PoolName, tenant: &str, buckets: &Buckets<'_>) -> TenantQueue {
        let mut by_reason: BTreeMap<WaitReason, Vec<&Bucket>> = BTreeMap::new();
        for &(hold, bucket) in buckets {
            by_reason.entry(self.reason(pool, hold)).or_default().push(bucket);
        }
        let queued = buckets.iter().find(|(hold, _)| **hold == Hold::Queued).map_or(0, |(_, bucket)| bucket.count);
        TenantQueue {
            tenant: tenant.to_owned(),
            slots_used: (self.open_attempts(pool, tenant) as u64).saturating_sub(queued),
            waiting: by_reason.into_iter().map(|(reason, buckets)| self.waiting_steps(reason, &buckets)).collect(),
        }
    }

    /// Combines a hold with the current state of its pool.
    fn reason(&self, pool: &PoolName, hold: &Hold) -> WaitReason {
        let slots = self.slots.of_pool(pool);
        let is_full = slots.spare <= self.queued_in(pool);
        match hold {
            Hold::AnyHost { .. } | Hold::OneHost | Hold::Queued | Hold::Stranded { .. } if slots.workers == 0 => {
                WaitReason::NoWorker
            }
            Hold::AnyHost { .. } | Hold::OneHost | Hold::Queued if slots.slots == 0 => WaitReason::WorkersUnavailable,
            Hold::AnyHost { needs, .. } if self.slots.able(pool, needs.clone()).next().is_none() => {
                WaitReason::AbleWorker
            }
            Hold::AnyHost { is_sized: true, .. } if !is_full => WaitReason::Resources,
            Hold::OneHost if !is_full => WaitReason::Host,
            Hold::Queued if slots.spare > 0 => WaitReason::Claim,
            Hold::AnyHost { .. } | Hold::OneHost | Hold::Queued => WaitReason::Slot,
            Hold::Stranded { lacks_files: true, .. } => WaitReason::Files,
            Hold::Stranded { lacks_files: false, .. } => WaitReason::AbleWorker,
            Hold::Image { registry } if self.limits_pulls(registry) => WaitReason::Registry,
            Hold::Image { .. } => WaitReason::Image,
            Hold::Transfer => WaitReason::Transfer,
            Hold::Rebuild => WaitReason::Rebuild,
            Hold::Cache => WaitReason::Cache,
            Hold::Group => WaitReason::ConcurrencyGroup,
            Hold::OlderRun => WaitReason::OlderRun,
            Hold::Approval => WaitReason::Approval,
            Hold::Backoff => WaitReason::Backoff,
            Hold::Rows => WaitReason::Rows,
        }
    }

    /// Merges buckets that have the same reason. A run can have steps in several of them.
    fn waiting_steps(&self, reason: WaitReason, buckets: &[&Bucket]) -> WaitingSteps {
        let oldest: BTreeSet<_> = buckets.iter().flat_map(|bucket| bucket.oldest_runs().take(RUNS_MAX)).collect();
        let mut listed = BTreeSet::new();
        let runs = oldest.iter().filter(|(_, id, _)| listed.insert(*id)).take(RUNS_MAX);
        let runs = runs.filter_map(|&(since_ms, id, step)| {
            let run = self.state.runs.get(&id).filter(|run| run.steps.get(step).is_some())?;
            let count = buckets.iter().map(|bucket| bucket.count_of(id)).sum();
            Some(WaitingRun { run: id, name: run.pipeline.name.clone(), step: run.log_name(step), count, since_ms })
        });
        WaitingSteps {
            reason,
            count: buckets.iter().map(|bucket| bucket.count).sum(),
            since_ms: oldest.first().expect("a reason has a bucket, and no bucket is empty").0,
            runs: runs.collect(),
        }
    }
}
