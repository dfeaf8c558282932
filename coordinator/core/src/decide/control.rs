//! Describes the control for a row's step that has failed to start: the files from before the row's code ran (P37).

use longshore_protocol::features::{StartControl, StepCopies};
use longshore_protocol::job::{Base, StepSpec};

use super::dispatch::spec_of;
use crate::state::{Run, StepFiles, is_of_row};

/// The control for a step's job. `None` if the step needs none, or the files from before the row's code are lost.
pub(super) fn control_of(run: &Run, step: usize) -> Option<StartControl> {
    if !run.has_control(step) {
        return None;
    }
    let first = run.rows.row_index(step);
    let base = if let Some(parent) = run.parent(first) {
        let StepFiles { execution, attempt, snapshot, image, .. } = run.available_files(parent)?.clone();
        Base::Parent { execution, attempt, snapshot, image }
    } else {
        let pinned = run.resolved_image(first).map(|found| found.image);
        Base::Image { reference: run.image_name(first).reference, pinned }
    };
    let lineage = std::iter::successors(Some(step), |step| run.parent(*step).filter(|parent| is_of_row(*parent)));
    let mut specs: Vec<_> = lineage.map(|step| spec_of(run, step).ok()).collect::<Option<_>>()?;
    specs.reverse();
    let build = specs.first()?.features.build.clone();
    let copies = specs.into_iter().map(|spec| copies_of(run, step, spec)).collect();
    Some(StartControl { base, build, images: run.image_rules(first), copies })
}

/// What the step with `spec` gets from outside the row of `step`.
fn copies_of(run: &Run, step: usize, spec: StepSpec) -> StepCopies {
    let (own, inputs): (Vec<_>, Vec<_>) = spec
        .features
        .inputs
        .into_iter()
        .partition(|input| run.steps_of_row(step).any(|it| run.planned(it).name == input.from));
    StepCopies {
        user: spec.user,
        sources: spec.sources,
        tracked_sources: spec.features.tracked_sources,
        inputs,
        empty_targets: own.into_iter().map(|input| input.target).collect(),
    }
}
