//! Implements the ways in which a sandbox differs from other steps (P34). A sandbox occupies a slot only while it is
//! starting, survives the expiry of its worker's lease, and is never retried once it has started.

use longshore_protocol::features::KeptFiles;
use longshore_protocol::job::Base;
use longshore_protocol::outcome::InfraCause;
use longshore_protocol::{RunId, WorkerId};

use super::placement::Placement;
use super::{Core, Decision};
use crate::journal::{End, Millis, RetryCause};
use crate::schedule::Search;
use crate::state::{AttemptKey, AttemptState, Run, Step};

/// The default of `--orphan`, for a worker whose `hello` was lost: heartbeats do not include the value.
const ORPHAN_SECS_USUAL: u64 = 600;

impl Core {
    /// Whether an attempt is a sandbox that has started.
    pub(crate) fn is_live_sandbox(&self, key: AttemptKey) -> bool {
        self.state.runs[&key.run].sandbox(key.step).is_some() && self.state.attempt(key).started_at.is_some()
    }

    /// The number of started sandboxes on a worker. They hold no slot.
    pub(crate) fn live_sandboxes(&self, worker: &WorkerId) -> usize {
        self.state.workers.get(worker).map_or(0, |worker| worker.live_sandboxes.len())
    }

    /// Notes the snapshot that a new run's sandbox starts from, so that the snapshot can be transferred and is not
    /// evicted.
    pub(super) fn use_kept_files(&mut self, id: RunId) {
        if let Some(files) = self.state.runs[&id].kept_files(0) {
            self.fleet.transfers.add_user(files.snapshot.clone(), id, None);
        }
    }

    /// Places a sandbox on a host that has its files or can fetch them. These files cannot be rebuilt if they are lost.
    pub(super) fn place_on_kept_files(&self, run: &Run, index: usize, files: &KeptFiles, search: Search) -> Placement {
        let pool = &run.planned(index).spec.pool;
        let made_by = &files.made_by;
        let snapshot = Some(files.snapshot.clone());
        let image = files.image;
        let base = Base::Parent { execution: made_by.execution, attempt: made_by.attempt, snapshot, image };
        let start = run.start_snapshot(index).expect("it has kept files");
        let engines = self.engines_for(run, index, &start, search);
        let is_lost = engines.is_empty() && !self.awaits_lists();
        self.place_on_snapshot(self.needs(run, index), pool, &start, engines, None, base).unwrap_or_else(|| {
            if is_lost {
                Placement::Impossible(InfraCause::SnapshotLost.with("no host has its files any more"))
            } else {
                Placement::Stranded
            }
        })
    }

    /// On each tick, checks the sandboxes of workers whose lease has expired, and ends those that can no longer be
    /// alive or were cancelled. Otherwise a sandbox on an unreachable worker would use up quota for ever.
    pub(super) fn end_orphans(&mut self, now: Millis, out: &mut Decision) {
        let mut lost = Vec::new();
        for (id, worker) in self.state.workers.iter().filter(|(_, worker)| !worker.alive) {
            let silence = self.fleet.silence(id);
            let is_over = silence >= worker.hello.orphan_secs.unwrap_or(ORPHAN_SECS_USUAL);
            let ended = worker.owned.keys().filter(|key| is_over || self.attempt_cancelled_by(**key).is_some());
            lost.extend(ended.map(|key| (*key, format!("worker {id} sent no heartbeat for {silence} s"))));
        }
        for (key, reason) in lost {
            self.end_attempt(key, End::Lost { reason }, now, out);
            self.close_lost_log(key, now, out);
        }
    }
}

/// Returns the reason to retry a sandbox's failed attempt, or `None` to give up. A client is waiting for the sandbox,
/// so it is retried less often than other steps.
pub(super) fn retry_cause(step: &Step, attempt: &AttemptState) -> Option<RetryCause> {
    let Some(outcome) = attempt.outcome() else { return Some(RetryCause::Gone) };
    match outcome.cause() {
        _ if attempt.started_at.is_some() => None,
        _ if attempt.missed_its_files() => Some(RetryCause::Lineage),
        Some(InfraCause::HandedBack) => Some(RetryCause::HandedBack),
        Some(InfraCause::RateLimited) => Some(RetryCause::RateLimited),
        // P24: retry a sandbox whose image is missing, because another host may have the image.
        Some(InfraCause::ImageMissing) if step.charged.infra == 0 => Some(RetryCause::Infra),
        Some(InfraCause::ImageDiffers) if step.charged.infra <= 1 => Some(RetryCause::Infra),
        _ => None,
    }
}
