//! Tracks which of a run's cached snapshots have outdated source files, and tells workers how to update them (P36).

use longshore_pipeline::{SnapshotRule, SourceDir};
use longshore_protocol::capabilities::{Capabilities, Capability};
use longshore_protocol::features::{EarlierUpdate, TrackedSources};
use longshore_protocol::job::Source;
use longshore_protocol::sources::targets_overlap;
use longshore_protocol::{Blob, BlobHash};

use super::{Run, is_of_row};

impl Run {
    /// Builds the part of a job that tells the worker how to update or record the source files in cached snapshots.
    /// `None` if neither is needed.
    pub(crate) fn tracked_sources(&self, step: usize) -> Option<Box<TrackedSources>> {
        let update = self.pending_update(step).cloned();
        let overwritten: Vec<_> = self.overwritten_updates(step).collect();
        let survey = self.is_surveyed(step);
        let completes_parent = self.completes_parent(step);
        if update.is_none() && !completes_parent && overwritten.is_empty() && !survey {
            return None;
        }
        let parent = self.parent(step);
        let has_siblings = parent.is_some_and(|parent| {
            let is_instance = self.graph.placeholder.contains_key(&step);
            !is_of_row(parent) && (is_of_row(step) || is_instance || self.graph.children[parent] > 1)
        });
        let inherited = parent.map_or_default(|parent| self.sources_seen_by(parent));
        Some(Box::new(TrackedSources { inherited, update, has_siblings, overwritten, completes_parent, survey }))
    }

    /// Whether a step's worker records the state of its sources, so that runs with other sources can use its snapshot.
    pub(crate) fn is_surveyed(&self, step: usize) -> bool {
        // The key of a step with `only_files` covers its own sources, so only its ancestors' sources can differ.
        let has_only_its_key = self.planned(step).has_only_files
            && self.sources_newest_first(step).count() == self.planned(step).sources.len();
        self.required_sources(step).is_some() && self.can_compare_sources(step) && !has_only_its_key
    }

    /// P28: the capabilities that a worker needs for a step. The worker need not be able to record how the step changed
    /// its source files. Without that record, a later run merely misses the cache.
    pub(crate) fn capabilities_for(&self, step: usize) -> Capabilities {
        let updates = self.pending_update(step).is_some() || self.overwritten_updates(step).next().is_some();
        self.pipeline.needs.with_if(updates || self.completes_parent(step), Capability::SourceUpdates)
    }

    /// Whether a step receives the source files that its parent did not get because of `cache.only_files`.
    fn completes_parent(&self, step: usize) -> bool {
        self.parent(step).is_some_and(|parent| self.planned(parent).has_only_files)
    }

    /// The sources of a step's ancestors and its own, in the order in which they are copied.
    pub(crate) fn sources_seen_by(&self, step: usize) -> Vec<Source> {
        let mut sources: Vec<_> = self.sources_newest_first(step).filter_map(SourceDir::packed).collect();
        sources.reverse();
        sources
    }

    /// Whether all sources of a step and its ancestors have manifests (file lists) to compare. Older clients upload no
    /// manifests.
    pub(crate) fn can_compare_sources(&self, step: usize) -> bool {
        self.sources_newest_first(step).all(|source| source.manifest.is_some())
    }

    /// The hash of the source files that a cached snapshot must have, or be updated to, to serve this step. `None` if
    /// no check is needed, because the cache key already covers the sources or because the run does not use the step's
    /// files.
    pub(crate) fn required_sources(&self, step: usize) -> Option<&BlobHash> {
        let planned = self.planned(step);
        let files_are_used = self.graph.children[self.node(step)] > 0 || planned.snapshot == SnapshotRule::Always;
        planned.seen_sources.as_ref().filter(|_| files_are_used)
    }

    /// Whether a step is a cache hit whose snapshot might contain another run's sources. The sources were not compared,
    /// because this run does not use the step's files. Such a snapshot must not be shown as the step's files.
    pub(crate) fn has_uncompared_sources(&self, step: usize) -> bool {
        let Some(own) = &self.planned(step).seen_sources else { return false };
        let Some(last) = self.steps[step].attempts.last() else { return false };
        let is_hit = last.result().is_some_and(|result| result.cached);
        let of_hit = last.follows.as_ref().and_then(|follows| follows.sources.as_ref());
        is_hit && of_hit != Some(own) && self.required_sources(step).is_none()
    }

    /// The hash of the source files that a step's result was made from. `None` if the cache key already covers the
    /// sources.
    pub(super) fn sources_of_result(&self, step: usize) -> Option<&BlobHash> {
        let own = self.required_sources(step)?;
        self.steps[step].attempts.last()?.follows.as_ref().map_or(Some(own), |follows| follows.sources.as_ref())
    }

    /// If the snapshot that a step starts from has outdated source files, returns the blob needed to update them. That
    /// blob lists the snapshot's sources and the paths that steps have changed.
    fn pending_update(&self, step: usize) -> Option<&Blob> {
        self.survey_of_outdated_files(self.parent(step)?)
    }

    /// If a step's own snapshot has the source files of another run, returns the blob that lists those sources and the
    /// paths that steps have changed. A rebuilt snapshot always has this run's sources.
    pub(crate) fn survey_of_outdated_files(&self, step: usize) -> Option<&Blob> {
        let state = &self.steps[step];
        let is_rebuilt = state.files.as_ref().is_some_and(|files| files.execution != state.execution);
        self.outdated_survey(step).filter(|_| !is_rebuilt)
    }

    fn overwritten_updates(&self, step: usize) -> impl Iterator<Item = EarlierUpdate> {
        let own = &self.planned(step).sources;
        let first = self.parent(step).filter(|_| !own.is_empty());
        std::iter::successors(first, |step| self.parent(*step)).filter_map(move |ancestor| {
            let survey = self.outdated_survey(ancestor)?;
            let seen = || self.sources_newest_first(ancestor);
            let overlaps = seen().any(|seen| own.iter().any(|own| targets_overlap(&own.target, &seen.target)));
            overlaps.then(|| EarlierUpdate { survey: survey.clone(), sources: seen().count() })
        })
    }

    /// If a step reused a cached result that was made from different source files, returns the blob that lists those
    /// sources and the paths that steps have changed.
    fn outdated_survey(&self, step: usize) -> Option<&Blob> {
        if self.sources_of_result(step)? == self.required_sources(step)? {
            return None;
        }
        self.steps[step].attempts.last()?.result()?.outputs.as_ref()?.survey.as_ref()
    }

    fn sources_newest_first(&self, step: usize) -> impl Iterator<Item = &SourceDir> {
        let lineage = std::iter::successors(Some(step), |step| self.parent(*step));
        lineage.flat_map(|step| self.planned(step).sources.iter().rev())
    }
}
