//! The state of one attempt of a step, as built from journal entries.

use longshore_protocol::event::{AttemptId, AttemptResult};
use longshore_protocol::outcome::InfraCause;
use longshore_protocol::{BlobHash, InfraStage, Outcome, WorkerId};

use crate::journal::{End, JobQueue, JournaledBase, LogGap, Millis, Origin};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct AttemptState {
    /// The queue of the attempt's job. `None` if no worker could run the attempt.
    pub(crate) queue: Option<JobQueue>,
    /// The files that the attempt starts from. `None` if no worker could run the attempt.
    pub(crate) base: Option<JournaledBase>,
    pub(crate) dispatched_at: Millis,
    /// The worker that claimed the attempt. INVARIANT: never changes once set (P5).
    pub(crate) owner: Option<WorkerId>,
    pub(crate) accepted_at: Option<Millis>,
    pub(crate) started_at: Option<Millis>,
    pub(crate) container: Option<String>,
    /// How the attempt ended. INVARIANT: never changes once set (P11).
    pub(crate) end: Option<End>,
    pub(crate) ended_at: Option<Millis>,
    /// Set when the attempt's log is closed.
    pub(crate) log: Option<LogGap>,
    /// The step with the same cache key whose result this attempt reuses. INVARIANT: if this is set, the attempt has
    /// neither a queue nor an owner.
    pub(crate) follows: Option<Box<Follows>>,
    /// Whether the attempt's step was cancelled, and the attempt runs on only for steps that will reuse its result
    /// (P26).
    pub(crate) detached: bool,
}

impl AttemptState {
    pub(crate) fn new(queue: Option<JobQueue>, base: Option<JournaledBase>, dispatched_at: Millis) -> Self {
        Self { queue, base, dispatched_at, ..Self::default() }
    }

    /// The outcome that the step would get if this were its last attempt. Returns `None` if the attempt has not ended,
    /// or if its job never reached a worker.
    pub(crate) fn outcome(&self) -> Option<Outcome> {
        match self.end.as_ref()? {
            End::Finished(AttemptResult { outcome, .. }) => Some(outcome.clone()),
            End::Lost { reason } => Some(Outcome::infra(InfraStage::Lease, reason.as_str())),
            End::Expired { reason } => Some(Outcome::infra(InfraStage::Queue, reason.as_str())),
            End::Unanswered { reason } => Some(Outcome::Error { reason: reason.clone() }),
            End::Gone { .. } | End::Withdrawn => None,
        }
    }

    /// The result that the attempt's worker reported, or that the attempt reused from another step.
    pub(crate) fn result(&self) -> Option<&AttemptResult> {
        if let Some(End::Finished(result)) = &self.end { Some(result) } else { None }
    }

    /// Whether the attempt's command was started, either in this run or in the run that produced the cached result. A
    /// result can arrive before the `started` event (P9).
    pub(crate) fn has_run(&self) -> bool {
        self.started_at.is_some()
            || self.result().is_some_and(|it| it.cached || it.usage.is_some() || it.phases.exec_ms > 0)
    }

    /// Whether the attempt has a log, either written by a worker or copied from the step whose result it reuses.
    pub(crate) fn has_log(&self) -> bool {
        self.owner.is_some() || self.follows.is_some()
    }

    /// Whether the attempt ended because its host could not get its image.
    pub(crate) fn missed_its_image(&self) -> bool {
        self.result().is_some_and(|result| result.outcome.cause() == Some(InfraCause::ImageMissing))
    }

    /// Whether the attempt ended because its host could not get a pinned service image or build base image, or had an
    /// image that the run had failed to resolve.
    pub(crate) fn had_differing_image(&self) -> bool {
        self.result().is_some_and(|result| result.outcome.cause() == Some(InfraCause::ImageDiffers))
    }

    /// Whether the attempt has ended, and certainly neither ran a command nor reused a command's result.
    pub(crate) fn ended_before_start(&self) -> bool {
        let is_early =
            |outcome| matches!(outcome, Outcome::Infra { stage: InfraStage::Queue | InfraStage::Prepare, .. });
        self.end.is_some() && !self.has_run() && self.outcome().is_none_or(is_early)
    }

    /// Whether the attempt ended because the parent step's files were missing on its worker.
    pub(crate) fn missed_its_files(&self) -> bool {
        let sent_after = matches!(self.base, Some(JournaledBase::Parent { .. } | JournaledBase::Snapshot { .. }));
        let Some(End::Finished(AttemptResult { outcome, .. })) = &self.end else { return false };
        sent_after && outcome.cause() == Some(InfraCause::SnapshotLost)
    }
}

/// The step with the same cache key whose result an attempt reuses.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Follows {
    pub(crate) origin: Origin,
    pub(crate) log: AttemptId,
    /// The hash of the sources that the snapshot was made with (P36). It is set when the result is reused.
    pub(crate) sources: Option<BlobHash>,
    /// Whether the result comes from a row that had failed before. It is set when the result is reused.
    pub(crate) tried_again: bool,
}
