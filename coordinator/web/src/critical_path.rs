//! Finds the critical path, which is the chain of steps that determines a run's duration. It is traced backwards from
//! the step that ended last, by following the dependency that each step waited for longest.

use std::collections::{HashMap, HashSet};

use longshore_core::journal::Millis;
use longshore_core::view::{RunView, StepView};
use longshore_pipeline::{Pipeline, PlannedStep};
use longshore_protocol::StepName;

/// The time at which a step's last attempt ended, and the step's name.
type Ended<'a> = (Millis, &'a StepName);

/// Finds the steps on the critical path. In an unfinished run, only steps that have started are considered. A step with
/// data rows has no timing of its own, so the path skips it and continues with its dependencies.
pub(crate) fn critical_path<'a>(pipeline: &'a Pipeline, run: &'a RunView, now: Millis) -> HashSet<&'a StepName> {
    let ended = |step: &'a StepView| Some((step.attempts.last()?.ended_at_ms.unwrap_or(now), &step.step));
    let planned: HashSet<&StepName> = pipeline.steps.iter().map(|step| &step.name).collect();
    let views: HashMap<&StepName, &StepView> = run.steps.iter().map(|step| (&step.step, step)).collect();
    let mut computed: HashMap<&str, Option<Ended<'_>>> = HashMap::new();
    for instance in run.steps.iter().filter(|step| !planned.contains(&step.step)) {
        let last = computed.entry(instance.step.base()).or_default();
        *last = ended(instance).max(*last);
    }
    // Maps each step to the step that actually held up its dependents. This is usually the step itself. For a step that
    // had no attempt, it is the dependency that ended last.
    let mut awaited = HashMap::<&StepName, Option<Ended<'_>>>::new();
    let mut before = HashMap::new();
    let own = |step: &PlannedStep| match views.get(&step.name).and_then(|view| ended(view)) {
        None if step.is_placeholder() => computed.get(step.name.base()).copied().flatten(),
        own => own,
    };
    for step in &pipeline.steps {
        let last = step.waits_for().filter_map(|name| *awaited.get(name)?).max();
        before.extend(own(step).zip(last).map(|((_, own), (_, last))| (own, last)));
        awaited.insert(&step.name, own(step).or(last));
    }
    let mut path = HashSet::new();
    let mut next = awaited.into_values().flatten().max().map(|(_, name)| name);
    while let Some(step) = next.filter(|step| path.insert(*step)) {
        next = before.get(step).copied();
    }
    path
}
