//! The list of steps beside a log.

use indexmap::IndexMap;
use longshore_core::view::StepView;
use longshore_protocol::StepName;
use longshore_protocol::process::wall_ms;
use serde::Serialize;

use crate::grid::label;
use crate::status::{Class, Status};

/// The most steps and instances in the list. Beyond these limits, it keeps those with the most important states.
pub(crate) const INSTANCES_MAX: usize = 12;
const GROUPS_MAX: usize = 200;

#[derive(Serialize)]
pub(crate) struct StepList<'a> {
    groups: Vec<Group<'a>>,
    left_out: usize,
}

/// A step of the pipeline file.
#[derive(Serialize)]
struct Group<'a> {
    name: &'a str,
    instances: usize,
    entries: Vec<Entry<'a>>,
}

#[derive(Serialize)]
struct Entry<'a> {
    step: &'a StepName,
    label: &'a str,
    status: Status,
    ms: Option<u64>,
    is_selected: bool,
}

impl<'a> StepList<'a> {
    pub(crate) fn of(steps: &'a [StepView], selected: Option<&StepName>) -> Self {
        let now = wall_ms();
        let entry = |step: &&'a StepView| Entry {
            step: &step.step,
            label: label(&step.step),
            status: Status::of_step(step),
            ms: step
                .attempts
                .last()
                .and_then(|it| Some(it.ended_at_ms.unwrap_or(now).saturating_sub(it.accepted_at_ms?))),
            is_selected: Some(&step.step) == selected,
        };
        let rank = |entry: &Entry<'_>| (!entry.is_selected, entry.status.class);
        let groups = by_name_in_file(steps).into_iter().map(|(name, steps)| Group {
            name,
            instances: steps.len(),
            entries: first_by(steps.iter().map(entry), INSTANCES_MAX, rank),
        });
        let left_out = groups.len().saturating_sub(GROUPS_MAX);
        Self { groups: first_by(groups, GROUPS_MAX, |group| group.entries.iter().map(rank).min()), left_out }
    }
}

/// The items with the lowest ranks, in their own order.
fn first_by<T, R: Ord>(items: impl Iterator<Item = T>, count: usize, rank: impl Fn(&T) -> R) -> Vec<T> {
    let mut items: Vec<_> = items.enumerate().collect();
    items.sort_by_key(|(_, item)| rank(item));
    items.truncate(count);
    items.sort_by_key(|(position, _)| *position);
    items.into_iter().map(|(_, item)| item).collect()
}

/// The step whose log a run opens with: the first to fail, else a running one, else the last to end. `None` if nothing
/// has failed and the run's rows say more than a log.
pub(crate) fn most_telling(steps: &[StepView]) -> Option<StepName> {
    let with_log = || by_name_in_file(steps).into_values().flatten().filter(|step| step.rows.is_none());
    let of_class = |class| with_log().filter(move |step| Status::of_step(step).class == class);
    let end = |step: &&StepView| step.attempts.last().and_then(|it| it.ended_at_ms);
    let failed = [Class::Failed, Class::Infra]
        .into_iter()
        .find_map(|class| of_class(class).min_by_key(|it| end(it).unwrap_or(u64::MAX)));
    if failed.is_none() && steps.iter().flat_map(|step| &step.rows).any(|rows| rows.began_at_ms.is_some()) {
        return None;
    }
    let running = || of_class(Class::Running).min_by_key(|step| step.attempts.last().map(|it| it.accepted_at_ms));
    let last = || with_log().filter(|step| end(step).is_some()).max_by_key(end);
    failed.or_else(running).or_else(last).or_else(|| with_log().next()).map(|step| step.step.clone())
}

/// Groups instances by their step's name in the pipeline file. A matrix that is computed at run time has a placeholder
/// step, which is left out once the instances exist.
pub(crate) fn by_name_in_file(steps: &[StepView]) -> IndexMap<&str, Vec<&StepView>> {
    let mut groups: IndexMap<&str, Vec<&StepView>> = IndexMap::new();
    for step in steps {
        groups.entry(step.step.base()).or_default().push(step);
    }
    for (name, steps) in groups.iter_mut().filter(|(_, steps)| steps.len() > 1) {
        steps.retain(|step| step.step.as_str() != *name || !step.attempts.is_empty());
    }
    groups
}
