//! Decides which steps `paths` may skip.
//!
//! A skipped step counts as passed, so it is not enough that the event changes none of the step's files. The step must
//! also have passed at a commit that had the same files and the same pipeline. Earlier runs, the *baselines*, provide
//! that evidence.

use std::collections::{BTreeMap, BTreeSet};

use longshore_protocol::StepName;

use super::patterns::Patterns;
use crate::model::{Parent, Pipeline, PlannedStep, When};

/// The `paths` of a pipeline's steps.
#[derive(Debug, Default)]
pub struct PathFilters {
    /// The patterns of each step, keyed by the step's name in the file.
    pub(crate) of_steps: BTreeMap<String, Patterns>,
    /// The pipeline file and the files that it includes. A change to any of them may change what any step does.
    pub(crate) definitions: Vec<String>,
}

/// An earlier run of the same pipeline file.
#[derive(Clone, Debug)]
pub struct Baseline {
    /// The commit of the earlier run.
    pub commit: String,
    /// The paths that differ between the earlier run's commit and the new one.
    pub changed: Vec<String>,
    /// Whether each step is known to pass at the earlier run's commit. A step that the run was not meant to execute is
    /// absent.
    pub passed: BTreeMap<StepName, bool>,
}

impl PathFilters {
    /// Whether no step has `paths`.
    pub fn is_empty(&self) -> bool {
        self.of_steps.is_empty()
    }

    /// Skips the steps whose files are unchanged. A step is skipped if no path in `changed` matches its `paths`, if an
    /// earlier run in `baselines` shows that it passes, and if no step that will run needs it. A step without `paths`
    /// inherits those of its dependencies. `baselines` must list the closest commit first.
    pub fn skip_unchanged(&self, pipeline: &mut Pipeline, changed: &[String], baselines: &[Baseline]) {
        let touched = self.touched_by(changed);
        let baselines: Vec<_> = self.comparable(baselines).map(|it| (it, self.touched_by(&it.changed))).collect();
        let disabled = pipeline.disabled_steps();
        let mut filters: BTreeMap<&StepName, BTreeSet<&str>> = BTreeMap::new();
        for step in &pipeline.steps {
            let own = self.of_steps.get_key_value(step.name.base()).map(|(name, _)| BTreeSet::from([name.as_str()]));
            // A step without `paths` inherits its dependencies' filters. An empty filter matches all files, so one
            // empty filter makes the inherited filter empty too.
            let needed = || prerequisites(step).filter_map(|name| filters.get(name));
            let inherited = || {
                if needed().any(BTreeSet::is_empty) { BTreeSet::new() } else { needed().flatten().copied().collect() }
            };
            let effective = own.unwrap_or_else(inherited);
            filters.insert(&step.name, effective);
        }

        let mut needed = BTreeSet::new();
        let mut skipped = Vec::new();
        for (index, step) in pipeline.steps.iter().enumerate().rev().filter(|(_, step)| !disabled.contains(&step.name))
        {
            let filter = &filters[&step.name];
            let may_skip = !filter.is_empty() && filter.is_disjoint(&touched) && !needed.contains(&step.name);
            let with_same_files = baselines.iter().filter(|(_, touched)| filter.is_disjoint(touched));
            match passed_at(step, with_same_files.map(|(baseline, _)| *baseline)).filter(|_| may_skip) {
                Some(commit) => skipped.push((index, commit)),
                None => needed.extend(prerequisites(step)),
            }
        }
        for (index, commit) in skipped {
            let deferred = pipeline.steps[index].deferred.get_or_insert_default();
            deferred.condition = Some(false.to_string());
            deferred.unchanged_since = Some(commit.to_owned());
        }
    }

    /// Whether every step has already passed at an earlier commit in which the files matching `paths` were the same as
    /// now. `paths` is the trigger's filter under `on`.
    pub fn have_all_passed(&self, pipeline: &Pipeline, paths: &Patterns, baselines: &[Baseline]) -> bool {
        let has_same_files = |baseline: &&Baseline| !baseline.changed.iter().any(|path| paths.matches(path));
        let baselines: Vec<_> = self.comparable(baselines).filter(has_same_files).collect();
        let disabled = pipeline.disabled_steps();
        let mut enabled = pipeline.steps.iter().filter(|step| !disabled.contains(&step.name));
        enabled.all(|step| passed_at(step, baselines.iter().copied()).is_some())
    }

    /// The earlier runs whose pipeline definition is the same as in the new commit.
    fn comparable<'b>(&self, baselines: &'b [Baseline]) -> impl Iterator<Item = &'b Baseline> {
        baselines.iter().filter(|baseline| !baseline.changed.iter().any(|path| self.definitions.contains(path)))
    }

    /// The names of the steps whose own `paths` match a changed file.
    fn touched_by(&self, changed: &[String]) -> BTreeSet<&str> {
        let touched = self.of_steps.iter().filter(|(_, paths)| changed.iter().any(|path| paths.matches(path)));
        touched.map(|(name, _)| name.as_str()).collect()
    }
}

impl Pipeline {
    /// The steps that can never run, because their own `when` or a dependency's `when` is already false at submission.
    pub fn disabled_steps(&self) -> BTreeSet<StepName> {
        let mut disabled = BTreeSet::new();
        for step in &self.steps {
            let is_false = step.deferred.as_ref().is_some_and(|it| it.condition.as_deref() == Some("false"));
            if (is_false && step.unchanged_since().is_none()) || prerequisites(step).any(|name| disabled.contains(name))
            {
                disabled.insert(step.name.clone());
            }
        }
        disabled
    }
}

impl PlannedStep {
    /// If this step is skipped because of `paths`, returns the earlier commit at which it passed with the same files.
    pub fn unchanged_since(&self) -> Option<&str> {
        self.deferred.as_ref()?.unchanged_since.as_deref()
    }
}

/// Returns the commit at which the step is known to pass. Only the closest earlier run that includes the step is
/// considered, so that an older pass never hides a newer failure.
fn passed_at<'b>(step: &PlannedStep, mut baselines: impl Iterator<Item = &'b Baseline>) -> Option<&'b str> {
    let (baseline, passed) = baselines.find_map(|baseline| Some((baseline, *baseline.passed.get(&step.name)?)))?;
    passed.then_some(&baseline.commit)
}

/// The dependencies that cannot be skipped without skipping this step too. The step's other dependencies only have to
/// finish.
fn prerequisites(step: &PlannedStep) -> impl Iterator<Item = &StepName> {
    step.waits_for().filter(|name| {
        let is_parent = matches!(&step.parent, Parent::Step(parent) if parent == *name);
        let may_fail = step.deferred.as_ref().is_some_and(|deferred| deferred.may_fail.contains(name));
        match step.when {
            When::Passed => is_parent || !may_fail,
            When::Always => is_parent,
            When::Failed => false,
        }
    })
}
