//! Attempts that reuse the result of a step with the same cache key (*followers*), and attempts that keep running only
//! for their followers (P25, P26).
//!
//! No check here looks at another run, so the entries of each run can be replayed and deleted by themselves.

use longshore_pipeline::SnapshotRule;
use longshore_protocol::cache::RecipeHash;
use longshore_protocol::event::AttemptId;
use longshore_protocol::{Attempt, ExecutionId, RunId, SnapshotId};

use super::attempt_state::Follows;
use super::check::{Checked, ensure};
use super::evaluated::hash_of;
use super::{AttemptState, JournalState, Run, Stage, Step, is_of_row};
use crate::journal::{CacheKey, End, Millis, Origin, SharedResult};

impl Run {
    /// The key of a cached step that is ready, once its image is resolved.
    ///
    /// A cached ancestor that ran again, after its `ttl` for example, has different files under the same cache key. So
    /// the key says which execution of the nearest cached ancestor the step continues from.
    ///
    /// The key also covers the inputs, service images and build bases of the step and of its ancestors up to that
    /// cached ancestor. The files of a failed step have no key.
    pub(crate) fn cache_key(&self, step: usize) -> Option<CacheKey> {
        let recipe = self.planned(step).cached.as_deref()?;
        let image = self.image_in_key(step)?;
        let mut recipe = self.with_evaluation(recipe.clone(), self.original(step))?;
        let mut ancestors = std::iter::successors(self.parent(step), |step| self.parent(*step));
        let cached = loop {
            let Some(ancestor) = ancestors.next() else { return Some(CacheKey::new(&recipe, image)) };
            if self.pipeline.is_extended && !self.steps[ancestor].outcome.as_ref()?.is_passed() {
                return None;
            }
            recipe = self.with_evaluation(recipe, ancestor)?;
            if self.planned(ancestor).cached.is_some() {
                break ancestor;
            }
            // P32: a model answers differently each time, so a result is valid only for the files that it has scored.
            if is_of_row(ancestor) {
                recipe = recipe.with(&hash_of(&self.steps[ancestor].execution));
            }
        };
        let last = self.steps[cached].attempts.last()?;
        // P36: add the hash of the cached ancestor's source files to the key, because a rebuild can change them without
        // changing the ancestor's execution id. This step's descendants receive only the changes since those sources,
        // so this step's snapshot must have been made from exactly those sources.
        if let Some(sources) = self.sources_of_result(cached).filter(|_| self.graph.children[self.node(step)] > 0) {
            recipe = recipe.with(sources);
        }
        if is_of_row(cached) {
            // Identify the result by its run, step and time. The execution id of a row's step cannot be derived from
            // the step's name.
            let Origin { run, step, at_ms } = self.origin(self.id, cached, last);
            return Some(CacheKey::new(&recipe.with(&hash_of(&(run, step, at_ms))), image));
        }
        let ran = match &last.follows {
            Some(follows) => ExecutionId::of_step(follows.origin.run, &follows.origin.step),
            None => self.steps[cached].execution,
        };
        Some(CacheKey::new(&recipe.of_attempt(ran, Attempt(0)), image))
    }

    /// Extends a step's cache key with what was not known at submission: its data set row, its service images and build
    /// base images, the versions of its shared data sets, and its evaluated inputs and values.
    fn with_evaluation(&self, mut recipe: RecipeHash, step: usize) -> Option<RecipeHash> {
        if let Some(row) = self.rows.row_of(step) {
            // P25: include the resource limits in every row's cache key, so that changing them reruns all rows.
            // Rerunning only the failed rows would inflate the pass rate of a model with random output.
            let planned = self.planned(step);
            let spec = &planned.spec;
            let limits = (spec.timeout_ms, spec.resources, spec.features.disk_bytes, &planned.retry);
            // Also include whether the row's files are cached, and which sources they need. Otherwise adding a child
            // step or changing the sources would rerun only the passed rows, whose cached files had become unusable.
            let files = (self.caches_files(step), self.required_sources(step));
            recipe = recipe.with(&row.hash).with(&hash_of(&(limits, files)));
        }
        if self.other_images(step).next().is_some() {
            recipe = recipe.with(&hash_of(&self.other_contents(step)?));
        }
        for name in self.dataset_names(step) {
            recipe = recipe.with(&self.dataset_version(step, name)?.0);
        }
        match &self.steps[step].evaluated {
            Some(evaluated) => Some(recipe.with(&evaluated.hash)),
            None => (!self.planned(step).uses_results()).then_some(recipe),
        }
    }

    /// Whether a cached step saves a snapshot along with its result. A test, or a row of a model evaluation, needs only
    /// its result cached.
    pub(crate) fn caches_files(&self, step: usize) -> bool {
        let planned = self.planned(step);
        self.graph.children[self.node(step)] > 0 || planned.has_cache_key || planned.snapshot == SnapshotRule::Always
    }

    /// The snapshot name that a worker should look for in its local cache. This is the fallback when the step's image
    /// is unresolved, so that the coordinator cannot compute a cache key.
    pub(crate) fn local_cache_name(&self, step: usize) -> Option<SnapshotId> {
        let planned = self.planned(step);
        let recipe = planned.cached.as_deref()?;
        let any_age = planned.cache_ttl_ms.is_none() && !self.pipeline.no_cache;
        // Do not use the worker's local cache if the pipeline has features added after 0.1.0. A local hit restores only
        // files, and not the step's outputs and values.
        (any_age && !self.pipeline.is_extended && self.resolved_image(step).is_none()).then(|| {
            match self.required_sources(step) {
                // P36: no cache record says which sources this snapshot has, so the snapshot's name must include their
                // hash.
                Some(sources) => SnapshotId::cached(&recipe.with(sources)),
                None => SnapshotId::cached(recipe),
            }
        })
    }

    /// The name for the snapshot that an attempt of a cached step creates. The image's hash is not part of this name
    /// yet.
    pub(crate) fn cached_name(&self, step: usize, attempt: Attempt) -> Option<SnapshotId> {
        let recipe = self.planned(step).cached.as_deref()?;
        let own = || SnapshotId::cached(&recipe.of_attempt(self.steps[step].execution, attempt));
        Some(self.local_cache_name(step).unwrap_or_else(own))
    }

    /// The step that actually ran the command for this attempt. That is another step if the attempt reused a result.
    pub(crate) fn origin(&self, id: RunId, step: usize, attempt: &AttemptState) -> Origin {
        match &attempt.follows {
            Some(follows) => follows.origin.clone(),
            None => Origin { run: id, step: self.planned(step).name.clone(), at_ms: attempt.dispatched_at },
        }
    }

    /// Whether the run has finished, except for attempts that keep running because other runs will reuse their results.
    pub(crate) fn is_detached(&self) -> bool {
        self.outcome.is_some() && self.logs_open > 0 && self.logs_open == self.logs_detached
    }
}

impl Step {
    /// Whether an attempt of this step is still running after the step was cancelled, for other steps that will reuse
    /// its result.
    pub(crate) fn runs_detached(&self) -> bool {
        self.attempts.iter().any(|attempt| attempt.detached && attempt.end.is_none())
    }
}

impl JournalState {
    pub(super) fn followed(&mut self, claim: &AttemptId, follows: Follows, at: Millis) -> Checked {
        let (of, step) = self.of(claim.run, claim.execution)?;
        // Check only that the step is cached, not that its full cache key can be computed. In journals up to format 4,
        // a step could reuse a result before its service images were resolved.
        ensure(of.planned(step).cached.is_some(), "the step has no cache key")?;
        let new = AttemptState { follows: Some(Box::new(follows)), ..AttemptState::new(None, None, at) };
        self.dispatched(claim, new)?;
        self.run(claim.run)?.logs_open += 1;
        Ok(())
    }

    pub(super) fn reused(&mut self, claim: &AttemptId, shared: &SharedResult, at: Millis) -> Checked {
        let (run, step) = self.of(claim.run, claim.execution)?;
        let current = Self::current(run, step, claim.attempt)?;
        let follows = current.follows.as_mut().ok_or("the attempt follows no other")?;
        follows.sources.clone_from(&shared.sources);
        follows.tried_again = shared.tried_again;
        current.end = Some(End::Finished(shared.result.clone()));
        current.ended_at = Some(at);
        run.steps[step].stage = Stage::Ended;
        run.note_files(step, &shared.result, shared.engine.clone(), shared.worker.clone());
        Ok(())
    }

    pub(super) fn detached(&mut self, claim: &AttemptId) -> Checked {
        let (run, step) = self.of(claim.run, claim.execution)?;
        ensure(run.cancelled_by(step).is_some(), "the step is not cancelled")?;
        let current = Self::current(run, step, claim.attempt)?;
        ensure(current.owner.is_some() && !current.detached, "no worker runs the attempt for its step")?;
        current.detached = true;
        run.steps[step].stage = Stage::Ended;
        run.logs_detached += 1;
        Ok(())
    }
}
