//! Decides whether a cached result that was made from different source files counts as a cache hit (P36).
//!
//! Manifests are blobs, so the core asks the driver to compare them. The answers are not journalled: after a restart a
//! step that still waits asks again.

use longshore_pipeline::SnapshotRule;
use longshore_protocol::capabilities::Capability;
use longshore_protocol::{Blob, RunId};

use super::{Core, Decision};
use crate::journal::{CacheRecord, Comparison};
use crate::state::Run;

/// How far the check of a waiting step's cache record has come.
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
    /// Whether a record's snapshot has the step's sources, or is known to be updatable to them. Otherwise the step
    /// either is a cache miss, or is waiting for a comparison.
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

    /// The cached snapshot's survey (its list of sources and changed paths), to compare with the step's sources. The
    /// error says why the snapshot cannot be updated, whichever files have changed.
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
        let live = self.state.workers.values().filter(|worker| worker.alive).map(|worker| &worker.hello);
        let mut unable = live.filter(|hello| !hello.capabilities.has(Capability::SourceUpdates));
        if unable.any(|hello| run.pipeline.steps.iter().any(|step| step.spec.pool == hello.pool)) {
            return Err("a worker is too old to update them");
        }
        // A cache record whose snapshot is gone is a miss. A rebuild would run on the new sources, and its failure
        // would count as an infrastructure failure.
        if record.pushed.is_none() && !self.has_snapshot(record) {
            return Err("no worker has its snapshot");
        }
        Ok(survey)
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
            // The step looks its record up again, because that may have been replaced or deleted meanwhile.
            self.equal.stop_waiting(comparison.run, index);
        }
        self.changed.insert(step);
    }

    pub(super) fn is_comparing_sources(&self, id: RunId, index: usize) -> bool {
        matches!(self.sources_checks.get(&(id, index)), Some(SourcesCheck::Comparing(_)))
    }

    /// Why the sources of a step's cache record could not be updated, if that is why the step runs.
    pub(super) fn why_not_updated(&self, id: RunId, index: usize) -> Option<String> {
        match self.sources_checks.get(&(id, index))? {
            SourcesCheck::Miss(reason) => Some(reason.clone()),
            SourcesCheck::Comparing(_) | SourcesCheck::Updatable(_) => None,
        }
    }
}
