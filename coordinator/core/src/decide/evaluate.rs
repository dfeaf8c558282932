//! Evaluates a ready step that uses the results of other steps. Decides whether it runs, which values and files it
//! gets, and which matrix instances it expands to.

use longshore_pipeline::{
    ComputedMatrix, Deferred, PlannedInput, STEPS_MAX, Scope, StepResult, TEXT_BYTES_MAX, When, instance_target,
};
use longshore_protocol::event::AttemptResult;
use longshore_protocol::features::Input;
use longshore_protocol::{Outcome, RunId, StepName};

use super::row_restarts::unscored_failure;
use super::{Core, Decision, split};
use crate::journal::{End, Entry, Evaluation, Millis, PlannedInstance, Rendered, Runs, Verdict, input_bytes};
use crate::state::{Run, is_of_row};

/// The maximum size of the list of inputs in one job. This is twice what a step needs to collect outputs from the
/// largest matrix.
const INPUTS_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Why a step does not run.
#[derive(derive_more::From)]
enum Refusal {
    /// The step is skipped. Holds the name of the step that caused this, or another cause such as
    /// [`Outcome::CONDITION`].
    Skipped(String),
    /// An error message for the pipeline's author.
    #[from]
    Error(String),
}

impl Core {
    pub(super) fn evaluate(&mut self, id: RunId, index: usize, now: Millis, out: &mut Decision) {
        let run = &self.state.runs[&id];
        let execution = run.steps[index].execution;
        let attempt = run.steps[index].last().next();
        let nothing = Deferred::default();
        let deferred = run.planned(index).deferred.as_deref().unwrap_or(&nothing);
        let mut scope = Scope::new(deferred, |names| result_of(run, index, names));
        match evaluation(run, index, deferred, &mut scope).map(Box::new) {
            Ok(evaluation) => self.append(Entry::Evaluated { run: id, execution, evaluation }, now, out),
            Err(Refusal::Skipped(because)) => self.settle(id, index, Outcome::Skipped { because }, now, out),
            Err(Refusal::Error(_))
                if split::continues_empty_part(run, index)
                    || split::is_paired_with_empty_part(run, index, scope.blamed().into_iter()) =>
            {
                self.settle(id, index, Outcome::Skipped { because: Outcome::EMPTY_PART.to_owned() }, now, out);
            }
            Err(Refusal::Error(reason)) => {
                let lacks_answer = scope.blamed().into_iter().any(|name| is_answer_of_row(run, index, name));
                let end = if lacks_answer || scope.blames_field() {
                    let unscored = unscored_failure(run, index, &Outcome::Error { reason: reason.clone() });
                    unscored.map_or(End::Unanswered { reason }, |infra| End::Finished(AttemptResult::bare(infra)))
                } else {
                    End::Finished(AttemptResult::bare(Outcome::Error { reason }))
                };
                self.append(Entry::Ended { run: id, execution, attempt, end }, now, out);
            }
        }
    }

    /// Settles a step with a computed matrix once its instances are settled. That step itself never fails, so that each
    /// failure counts only once.
    pub(super) fn settle_placeholder(&mut self, id: RunId, index: usize, now: Millis, out: &mut Decision) {
        let run = &self.state.runs[&id];
        let not_passed = run.instances_of(index).filter(|instance| !run.counts_as_passed(*instance));
        let outcome = match not_passed.min_by_key(|instance| severity(run, *instance)) {
            Some(worst) => Outcome::Skipped { because: run.planned(worst).name.to_string() },
            None => Outcome::Passed,
        };
        self.settle(id, index, outcome, now, out);
    }
}

/// Whether `name` is a step of the same data set row as the step at `index`, and has a score.
fn is_answer_of_row(run: &Run, index: usize, name: &StepName) -> bool {
    let has_score = |step| matches!(run.verdict_of_row(step), Verdict::Passed | Verdict::Failed);
    ran_for(run, index, name).any(|step| is_of_row(step) && has_score(step))
}

fn evaluation(run: &Run, index: usize, deferred: &Deferred, scope: &mut Scope<'_>) -> Result<Evaluation, Refusal> {
    let planned = run.planned(index);
    let row = run.rows.row_of(index);
    if let Some(open) = row {
        scope.enter_row(&open.row.json)?;
    }
    // Do not evaluate the condition again for a row's first step. The `for_each` step's condition was already evaluated
    // once for all rows.
    let is_decided = row.is_some() && run.rows.row_index(index) == index;
    let mut awaited = run.graph.awaited.get(&run.node(index)).into_iter().flatten();
    let mut follows_failure = || awaited.any(|step| run.went_wrong(run.seen_from(index, *step)));
    if !is_decided && ((planned.when == When::Failed && !follows_failure()) || !scope.holds()?) {
        return Err(Refusal::Skipped(Outcome::CONDITION.to_owned()));
    }
    if split::continues_empty_part(run, index) {
        return Err(Refusal::Skipped(Outcome::EMPTY_PART.to_owned()));
    }
    if let Some(parent) = run.parent(index)
        && !run.steps[parent].has_passed()
        && run.available_files(parent).is_none()
        // Do not skip the step if its parent failed with `allow_failure` and the parent's files were then lost. The
        // skip would count as a pass and hide the loss. The step ends with an `infra` outcome later instead.
        && !(run.is_allowed_failure(parent) && run.steps[parent].files.is_some())
    {
        return Err(Refusal::Skipped(run.planned(parent).name.to_string()));
    }
    if run.rows.sets.contains_key(&index) {
        return Ok(Evaluation { inputs: Vec::new(), runs: Runs::Step(Rendered::default()) });
    }
    let mut room = TEXT_BYTES_MAX.saturating_sub(if row.is_some() { 0 } else { run.rendered_bytes });
    let mut inputs = Vec::new();
    let mut bytes = 0;
    for input in &planned.inputs {
        let before = inputs.len();
        add_inputs(run, index, input, &mut inputs)?;
        bytes += inputs[before..].iter().map(input_bytes).sum::<usize>();
        if bytes > room.min(INPUTS_BYTES_MAX) {
            let of = if bytes > INPUTS_BYTES_MAX { "it has" } else { "the steps of its run have" };
            return Err(format!(
                "{of} too many inputs; collect a matrix's outputs in one step, and take inputs from it"
            )
            .into());
        }
    }
    room -= bytes;
    let runs = match &deferred.matrix {
        Some(matrix) => Runs::Instances(instances(run, index, matrix, scope, &mut room)?),
        None if is_of_row(index) => {
            let rendered = render(run, index, scope, &mut room)?;
            Runs::Row { rendered, image: scope.image()?, limits: scope.limits(&planned.spec)? }
        }
        None => Runs::Step(render(run, index, scope, &mut room)?),
    };
    Ok(Evaluation { inputs, runs })
}

/// Renders a step's command and environment. `room` is how many more bytes the run is allowed to render.
fn render(run: &Run, index: usize, scope: &Scope<'_>, room: &mut usize) -> Result<Rendered, String> {
    let (command, env) = scope.command_and_env(&run.planned(index).whole_spec())?;
    let rendered = Rendered { command, env };
    *room = room.checked_sub(rendered.bytes()).ok_or_else(|| {
        format!("with the values of steps, the run's commands and variables have more than {TEXT_BYTES_MAX} bytes")
    })?;
    Ok(rendered)
}

fn instances(
    run: &Run,
    index: usize,
    matrix: &ComputedMatrix,
    scope: &mut Scope<'_>,
    room: &mut usize,
) -> Result<Vec<PlannedInstance>, String> {
    let instances = scope.instances(&run.planned(index).name, matrix)?;
    let new = instances.len();
    let steps = run.users_count();
    if steps + new > STEPS_MAX {
        return Err(format!(
            "its matrix has {new} instances and the run {steps} steps; the limit is {STEPS_MAX} in all"
        ));
    }
    let planned = instances.into_iter().map(|instance| {
        if run.named(&instance.name).is_some() {
            return Err(format!("the run has a step `{}` already", instance.name));
        }
        scope.enter(&instance);
        Ok(PlannedInstance { image: scope.image()?, rendered: render(run, index, scope, room)?, name: instance.name })
    });
    planned.collect()
}

/// Adds the outputs of other steps as inputs. A step that did not pass, or had no tests, contributes whatever outputs
/// it has.
fn add_inputs(
    run: &Run,
    index: usize,
    PlannedInput { from, path, target }: &PlannedInput,
    to: &mut Vec<Input>,
) -> Result<(), String> {
    for step in ran_for(run, index, from) {
        let name = &run.planned(step).name;
        let target =
            if name == from || is_of_row(step) { target.clone() } else { instance_target(target, name.as_str()) };
        let optional = !run.steps[step].has_passed() || split::is_empty(run, step);
        match run.outputs(step).and_then(|outputs| outputs.files.clone()) {
            Some(files) => to.push(Input { from: name.clone(), files, path: path.clone(), target, optional }),
            None if optional => {}
            None => return Err(format!("its input is missing: {name} handed out no files")),
        }
    }
    Ok(())
}

/// Resolves a step name that the step at `index` uses. The result is the named step, all its instances if it has a
/// computed matrix, or its instance for the same data set row.
fn ran_for(run: &Run, index: usize, name: &StepName) -> std::ops::Range<usize> {
    let named = run.named(name).map(|node| run.seen_from(index, node));
    named.map_or(0..0, |step| run.graph.instances.get(&step).cloned().unwrap_or(step..step + 1))
}

/// The combined result of the named steps. The worst outcome counts.
fn result_of<'a>(run: &'a Run, index: usize, names: &[StepName]) -> StepResult<'a> {
    let mut steps = names.iter().flat_map(|name| ran_for(run, index, name));
    let outcome = steps.clone().map(|step| severity(run, step)).min().map_or("passed", |(_, word)| word);
    StepResult { outcome, values: steps.next().and_then(|step| run.outputs(step)).map(|outputs| &outputs.values) }
}

/// The rank of a step's outcome (the worst comes first), and the outcome's name in expressions.
fn severity(run: &Run, step: usize) -> (u8, &'static str) {
    match &run.steps[step].outcome {
        Some(Outcome::Passed) => (4, "passed"),
        _ if run.is_skipped_without_tests(step) => (4, "passed"),
        Some(Outcome::Skipped { .. }) | None => (3, "skipped"),
        Some(Outcome::Cancelled { .. }) => (2, "cancelled"),
        Some(Outcome::Infra { .. }) => (1, "infra"),
        Some(_) => (0, "failed"),
    }
}
