//! Decides whether a cached result that was made from different source files counts as a cache hit (P36).
//!
//! The lists of source files are in the blob store, which the core cannot read, so the core asks the driver to compare
//! them. The answers are not journalled: after a restart a step that still waits asks again.

use longshore_pipeline::SnapshotRule;
use longshore_protocol::capabilities::Capability;
use longshore_protocol::{Blob, RunId};

use super::{Core, Decision};
use crate::journal::{CacheKey, CacheRecord, Comparison, Millis};
use crate::state::{AttemptKey, Run};

/// The longest wait for an equal step with different sources. Most installations are shorter, and a command that hangs
/// because of its own commit must not hold up the other commits until its timeout.
const DEFERRAL_MAX_MS: Millis = 10 * 60 * 1000;

/// A step's wait for the attempt of an equal step with different sources.
#[derive(Clone, Copy, Debug)]
pub(super) struct Deferral {
    attempt: AttemptKey,
    /// When the step stops waiting. `None` once it has.
    until: Option<Millis>,
}

/// The progress of checking whether a cached snapshot can be updated to a waiting step's source files.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum SourcesCheck {
    /// The driver is comparing the step's sources with this survey (the snapshot's list of sources and changed paths).
    Comparing(Blob),
    /// The snapshot that this blob describes can be updated to the step's sources.
    Updatable(Blob),
    /// The step must run. Holds the reason, as a message for the user.
    Miss(String),
}

impl Core {
    /// Whether a cached snapshot has the step's source files, or can be updated to them. `false` means either a cache
    /// miss or that the comparison has not finished yet.
    pub(super) fn accepts_sources(
        &mut self,
        id: RunId,
        index: usize,
        record: &CacheRecord,
        out: &mut Decision,
    ) -> bool {
        let run = &self.state.runs[&id];
        let own = run.required_sources(index);
        if own.is_none() || own == record.shared.sources.as_ref() {
            return true;
        }
        let check = match (self.survey_to_compare(run, index, record), self.sources_checks.get(&(id, index))) {
            (Ok(survey), Some(SourcesCheck::Updatable(compared))) if survey == compared => return true,
            (Ok(survey), _) => {
                let execution = run.steps[index].execution;
                let sources = run.sources_seen_by(index);
                out.comparisons.push(Comparison { run: id, execution, survey: survey.clone(), sources });
                SourcesCheck::Comparing(survey.clone())
            }
            (Err(reason), _) => SourcesCheck::Miss(reason.to_owned()),
        };
        self.sources_checks.insert((id, index), check);
        false
    }

    /// Returns the blob that lists a cached snapshot's sources and changed paths, for comparison with the step's
    /// sources. Returns an error with the reason if the snapshot cannot be updated at all.
    fn survey_to_compare<'a>(
        &self,
        run: &Run,
        index: usize,
        record: &'a CacheRecord,
    ) -> Result<&'a Blob, &'static str> {
        if run.planned(index).snapshot == SnapshotRule::Always {
            return Err("`snapshot: always` keeps the files of this run");
        }
        let survey = record.shared.result.outputs.as_ref().and_then(|outputs| outputs.survey.as_ref());
        let survey = survey.ok_or("it has no list of its sources")?;
        if !run.can_compare_sources(index) {
            return Err("the sources of this run have no manifest");
        }
        let mut outdated = self.slots.pools_lacking(Capability::SourceUpdates);
        if outdated.any(|pool| run.pipeline.steps.iter().any(|step| step.spec.pool == *pool)) {
            return Err("a worker is too old to update them");
        }
        // Treat the record as a cache miss if its snapshot is gone. Rebuilding the snapshot would run the step on the
        // new sources, and a failure caused by those sources would be wrongly blamed on the infrastructure.
        if record.pushed.is_none() && !self.has_snapshot(record) {
            return Err("no worker has its snapshot");
        }
        Ok(survey)
    }

    /// Whether a step that has missed the cache waits for a running step with the same key but different sources.
    ///
    /// The step does not take that step's result, which may be a failure of the other sources. It looks in the cache
    /// again afterwards. It waits for one attempt only, so that steps which cannot share run side by side.
    pub(super) fn defers_to_running(&mut self, id: RunId, index: usize, key: &CacheKey, now: Millis) -> bool {
        let Some(attempt) = self.equal.running(key) else { return false };
        let run = &self.state.runs[&id];
        let other = &self.state.runs[&attempt.run];
        let planned = run.planned(index);
        let may_be_updated = run.is_surveyed(index)
            && other.is_surveyed(attempt.step)
            && run.required_sources(index) != other.required_sources(attempt.step)
            && planned.snapshot != SnapshotRule::Always;
        // The wait would count towards these timeouts, and so could fail the run.
        if !may_be_updated || planned.queue_timeout_ms.is_some() || run.pipeline.timeout_ms.is_some() {
            return false;
        }
        let first = Deferral { attempt, until: Some(now + DEFERRAL_MAX_MS) };
        let deferral = self.deferrals.entry((id, index)).or_insert(first);
        deferral.until = deferral.until.filter(|until| deferral.attempt == attempt && now < *until);
        let Some(until) = deferral.until else { return false };
        self.timers.insert((until, id, index));
        true
    }

    /// The run whose equal step a step is waiting for, if any.
    pub(crate) fn deferred_to(&self, id: RunId, index: usize) -> Option<RunId> {
        let attempt = self.deferrals.get(&(id, index)).filter(|deferral| deferral.until.is_some())?.attempt;
        let key = self.state.runs[&id].cache_key(index)?;
        (self.equal.running(&key) == Some(attempt)).then_some(attempt.run)
    }

    pub(super) fn on_compared(&mut self, comparison: &Comparison, obstacle: Option<&String>) {
        let found = self.state.runs.get(&comparison.run).and_then(|run| run.find(&comparison.execution));
        let Some(index) = found else { return };
        let step = (comparison.run, index);
        let asked = SourcesCheck::Comparing(comparison.survey.clone());
        let Some(check) = self.sources_checks.get_mut(&step).filter(|check| **check == asked) else { return };
        if let Some(reason) = obstacle {
            *check = SourcesCheck::Miss(reason.clone());
        } else {
            *check = SourcesCheck::Updatable(comparison.survey.clone());
            // Make the step repeat its cache lookup, because the record may have been replaced or deleted during the
            // comparison.
            self.equal.stop_waiting(comparison.run, index);
        }
        self.changed.insert(step);
    }

    pub(super) fn is_comparing_sources(&self, id: RunId, index: usize) -> bool {
        matches!(self.sources_checks.get(&(id, index)), Some(SourcesCheck::Comparing(_)))
    }

    /// If a step missed the cache because the cached snapshot could not be updated to its source files, returns the
    /// reason.
    pub(super) fn why_not_updated(&self, id: RunId, index: usize) -> Option<String> {
        match self.sources_checks.get(&(id, index))? {
            SourcesCheck::Miss(reason) => Some(reason.clone()),
            SourcesCheck::Comparing(_) | SourcesCheck::Updatable(_) => None,
        }
    }
}
