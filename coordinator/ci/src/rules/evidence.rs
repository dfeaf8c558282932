//! Determines which steps passed in an earlier run, so that a `paths` filter can skip them if their files are
//! unchanged.

use std::collections::{BTreeMap, BTreeSet};

use longshore_core::view::{RunOutcome, RunView};
use longshore_pipeline::{Pipeline, When};
use longshore_protocol::{Outcome, StepName};

/// Whether each step is known to pass at the run's commit. An unfinished step counts as not passed.
pub(crate) fn passed_steps(pipeline: &Pipeline, run: &RunView) -> BTreeMap<StepName, bool> {
    let disabled = pipeline.disabled_steps();
    let views: BTreeMap<_, _> = run.steps.iter().map(|view| (&view.step, view)).collect();
    let has_run_passed = run.summary.outcome == Some(RunOutcome::Passed);
    let enabled = pipeline.steps.iter().filter(|step| !disabled.contains(&step.name));
    let verdicts = enabled.filter_map(|step| {
        let view = views.get(&step.name)?;
        let passed = match &view.outcome {
            // The step was skipped because its files had not changed since it passed in an earlier run. It counts as
            // passed, even if that run has been deleted.
            _ if step.unchanged_since().is_some() => true,
            Some(Outcome::Passed) => true,
            // The step was skipped because its condition was false. The condition may be true next time, so count the
            // step as neither passed nor failed.
            Some(Outcome::Skipped { .. }) if has_run_passed && step.when != When::Failed => {
                return None;
            }
            Some(Outcome::Skipped { .. }) => has_run_passed,
            _ => view.failure_allowed,
        };
        Some((step.name.clone(), passed))
    });
    let mut verdicts: BTreeMap<_, _> = verdicts.collect();
    // The next run divides the tests differently, so a failed test may move into a part that has passed here.
    let parts = || pipeline.steps.iter().filter(|step| step.spec.features.split.is_some()).map(|step| &step.name);
    let failed: BTreeSet<_> = parts().filter(|name| verdicts.get(name) == Some(&false)).map(StepName::base).collect();
    verdicts.extend(parts().filter(|name| failed.contains(name.base())).map(|name| (name.clone(), false)));
    verdicts
}
