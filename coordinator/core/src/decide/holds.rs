//! Finds out what holds back each step that an input has affected, and keeps the [`Backlog`](super::backlog::Backlog)
//! up to date.

use std::sync::Arc;

use longshore_protocol::{PoolName, RunId};

use super::backlog::{BucketKey, Wait};
use super::rate_limits::registry_of;
use super::{Core, group_member};
use crate::journal::Millis;
use crate::schedule::{Abilities, Lane};
use crate::state::{Run, Stage};

/// What holds back a step whose dependencies have ended.
///
/// INVARIANT: a step's hold changes only when the core decides about that step, or journals an entry about it. A fact
/// that changes for many steps at once, such as whether their pool has a free slot, is therefore no part of a hold. The
/// queue view adds those facts.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Hold {
    /// The step is in a lane that leads to any worker with these abilities.
    AnyHost {
        needs: Abilities,
        is_sized: bool,
    },
    /// The step is in the lane of one worker or one Docker Engine.
    OneHost,
    /// The step's job is on a queue.
    Queued,
    /// No live worker can run the step. With `lacks_files`, none can get the files that it starts from.
    Stranded {
        lacks_files: bool,
        is_child: bool,
    },
    /// A worker resolves or pulls an image of this registry.
    Image {
        registry: String,
    },
    Transfer,
    Rebuild,
    /// The step waits for a cache lookup, the version of a data set, a comparison of sources, or an equal step.
    Cache,
    Group,
    OlderRun,
    Approval,
    Backoff,
    /// The step has `for_each`, and some of its rows are not open yet.
    Rows,
}

impl Core {
    /// Updates the backlog for a step that the core has decided about, or whose view has changed.
    pub(super) fn note_wait(&mut self, id: RunId, index: usize, now: Millis) {
        let Some(run) = self.state.runs.get(&id) else { return };
        let Some(step) = run.steps.get(index) else { return };
        // A rebuild has no view of its own, so its changes are reported for the step whose files it restores.
        for index in std::iter::once(index).chain(step.rebuilds.last().copied()) {
            let wait = self.wait_of(run, index, now);
            self.backlog.set(id, index, wait);
        }
    }

    fn wait_of(&self, run: &Run, index: usize, now: Millis) -> Option<Wait> {
        let step = &run.steps[index];
        let hold = match step.stage {
            Stage::Waiting { not_before } if step.blockers == 0 => self.hold_of(run, index, now < not_before)?,
            Stage::Attempting if step.attempts.last().is_some_and(|it| it.owner.is_none() && it.queue.is_some()) => {
                Hold::Queued
            }
            Stage::Waiting { .. } | Stage::Attempting | Stage::Ended | Stage::Settled => return None,
        };
        // During a backoff, `ready_at` is the backoff's end.
        let backoff_began = step.attempts.last().and_then(|attempt| attempt.ended_at).filter(|_| now < step.ready_at);
        let count = if hold == Hold::Rows { run.rows.sets[&index].unopened() } else { 1 };
        let key = BucketKey { pool: run.planned(index).spec.pool.clone(), tenant: Arc::clone(&run.tenant), hold };
        Some(Wait { key, since: backoff_began.unwrap_or(step.ready_at), count })
    }

    /// The hold of a step that has no attempt under way. `None` for a step that only waits for its open rows to end.
    fn hold_of(&self, run: &Run, index: usize, is_in_backoff: bool) -> Option<Hold> {
        if let Some(lane) = self.ready.lane_of(run.id, index) {
            return Some(match &**lane {
                Lane::Pool(_) => Hold::AnyHost { needs: Abilities::default(), is_sized: false },
                Lane::Able(_, needs, _) => Hold::AnyHost { needs: needs.clone(), is_sized: lane.is_sized() },
                Lane::Worker(..) | Lane::Engine(..) => Hold::OneHost,
            });
        }
        Some(if self.run_before(run.id).is_some() {
            Hold::OlderRun
        } else if is_in_backoff {
            Hold::Backoff
        } else if let Some(set) = run.rows.sets.get(&index) {
            return (set.unopened() > 0 && run.cancelled_by(index).is_none()).then_some(Hold::Rows);
        } else if run.is_asking(index) {
            Hold::Approval
        } else {
            self.hold_before_lane(run, index)
        })
    }

    /// Why a ready step is not in a lane.
    fn hold_before_lane(&self, run: &Run, index: usize) -> Hold {
        let is_rebuilt = |parent: usize| run.open_rebuild(parent).is_some();
        if let Some(image) = self.awaited_image(run.id, index) {
            Hold::Image { registry: registry_of(&image.reference).to_owned() }
        } else if self.demands.has_no_host(run.id, index) {
            Hold::Transfer
        } else if run.control_parent(index).is_some_and(is_rebuilt) || run.parent(index).is_some_and(is_rebuilt) {
            Hold::Rebuild
        } else if self.stranded.contains(&(run.id, index)) {
            let is_child = run.parent(index).is_some();
            let lacks_files = (is_child || run.kept_files(index).is_some())
                && self.lacking(run, index).is_none()
                && self.awaited_datasets(run, index).is_none()
                && self.too_few_gpus(run, index).is_none();
            Hold::Stranded { lacks_files, is_child }
        } else if self.waits_for_group(run, index) {
            Hold::Group
        } else {
            Hold::Cache
        }
    }

    /// A step asks for a place in its concurrency group only once it knows that it needs a job.
    fn waits_for_group(&self, run: &Run, index: usize) -> bool {
        group_member(run, run.id, index).is_some_and(|(name, _)| !self.groups.holds(&name, run.id, index))
            && self.deferred_to(run.id, index).is_none()
            && !self.is_comparing_sources(run.id, index)
            && !run.steps[index].runs_detached()
    }

    /// Whether a registry refuses pulls with status 429.
    pub(crate) fn limits_pulls(&self, registry: &str) -> bool {
        self.rate_limits.contains_key(registry)
    }

    /// A tenant's attempts that are on a queue of a pool, or occupy one of its slots.
    pub(crate) fn open_attempts(&self, pool: &PoolName, tenant: &str) -> usize {
        let (_, open) = self.shares.of_tenant(pool, tenant);
        open
    }
}
