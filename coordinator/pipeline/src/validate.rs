//! Checks a resolved pipeline. A coordinator checks each submitted one, because clients other than ours may send
//! anything.

use std::collections::{HashMap, HashSet};

use longshore_protocol::job::Command;

use super::deferred::{self, Deferred, Template};
use super::features::{self, for_each, outputs};
use super::labels::check_labels;
use super::limits::{self, EDGES_MAX, MATRIX_NAMES_MAX, STEPS_MAX, TEXT_BYTES_MAX};
use super::matrix::ADJUSTMENTS_MAX;
use super::members::{Members, Violation};
use super::model::{Parent, Pipeline, PlannedStep, SourceDir};
use super::row_value::uses_row;

/// Checks a resolved pipeline without its file. The result of [`parse`](super::parse) always passes.
///
/// # Errors
/// Returns a message for the submitter that describes the first problem.
pub fn validate(pipeline: &Pipeline) -> Result<(), String> {
    limits::name(&pipeline.name)?;
    check_labels(&pipeline.labels)?;
    pipeline.timeout_ms.map_or(Ok(()), limits::timeout_ms)?;
    pipeline.concurrency.as_ref().map_or(Ok(()), |concurrency| limits::group(&concurrency.group))?;
    let count = pipeline.steps.len();
    if count == 0 || count > STEPS_MAX {
        return Err(format!("the pipeline has {count} steps, but must have 1 to {STEPS_MAX}"));
    }
    let mut names = HashSet::new();
    let mut cache_keys = HashMap::new();
    let mut without_files = HashSet::new();
    let mut edges = 0;
    let mut text_bytes = 0;
    for step in &pipeline.steps {
        let in_step = |message| format!("step `{}`: {message}", step.name);
        for needed in step.waits_for() {
            // Require each dependency to be an earlier step. This rules out both cycles and references to steps that do
            // not exist.
            if !names.contains(needed) {
                return Err(in_step(format!("it waits for `{needed}`, which is not an earlier step")));
            }
            edges += 1;
        }
        self::step(step).map_err(in_step)?;
        if matches!(&step.parent, Parent::Step(parent) if without_files.contains(parent)) {
            return Err(in_step("its parent has a computed matrix, or only pushes".to_owned()));
        }
        without_files.extend((step.is_placeholder() || step.spec.features.push.is_some()).then_some(&step.name));
        if !names.insert(&step.name) {
            return Err(in_step("another step has the same name".to_owned()));
        }
        if let Some(key) = &step.cache_key
            && let Some(other) = cache_keys.insert(key, &step.name)
        {
            return Err(in_step(format!("`{other}` has the same cache key, so each could get the other's files")));
        }
        text_bytes += step.text_bytes();
    }
    if edges > EDGES_MAX {
        return Err(format!("the steps have {edges} dependencies, the limit is {EDGES_MAX}"));
    }
    if text_bytes > TEXT_BYTES_MAX {
        return Err(format!("scripts and environments have {text_bytes} bytes, the limit is {TEXT_BYTES_MAX}"));
    }
    rows(&pipeline.steps)
}

fn rows(steps: &[PlannedStep]) -> Result<(), String> {
    let members = Members::of(steps);
    if let Some(Violation { step, message, hint, .. }) = members.as_ref().and_then(|it| it.violations().next()) {
        return Err(format!("step `{step}`: {message}; {hint}"));
    }
    let heads = members.map_or_default(Members::into_heads);
    for (at, step) in steps.iter().enumerate() {
        let Some(deferred) = &step.deferred else { continue };
        let is_script = matches!(step.spec.command, Command::Script { .. });
        let wrong = match heads.get(at).copied().flatten() {
            None if !deferred.limits.is_empty() || deferred.codes().any(uses_row) => "it uses a row, but has no rows",
            _ if deferred.condition.as_deref().is_some_and(uses_row) => "its condition uses `row`",
            _ if is_script && deferred.command.iter().flat_map(Template::codes).any(uses_row) => {
                "its script uses `row`, whose text would become shell code"
            }
            _ => continue,
        };
        return Err(format!("step `{}`: {wrong}", step.name));
    }
    Ok(())
}

fn step(step: &PlannedStep) -> Result<(), String> {
    let spec = &step.spec;
    limits::instance_name(step.name.as_str())?;
    match &step.parent {
        Parent::Image(image) if spec.features.build.is_some() || spec.features.continues_build(image) => {}
        Parent::Image(_) if step.deferred.as_ref().is_some_and(|deferred| deferred.image.is_some()) => {}
        Parent::Image(reference) => limits::image(reference)?,
        Parent::Step(_) if spec.features.build.is_some() => return Err("it has both a parent and a build".to_owned()),
        Parent::Step(parent) if step.needs.contains(parent) => {
            return Err("its parent is also in `needs`".to_owned());
        }
        Parent::Step(_) => {}
    }
    if step.needs.iter().collect::<HashSet<_>>().len() != step.needs.len() {
        return Err("`needs` has a step twice".to_owned());
    }
    if !spec.features.entrypoint || spec.command != Command::Argv(Vec::new()) {
        limits::command(&spec.command)?;
    }
    limits::env(&spec.env)?;
    features::check(&spec.features)?;
    if spec.features.push.is_some() && (step.is_cached() || spec.exclusive || !step.sources.is_empty()) {
        return Err("a push cannot be cached or exclusive, and has no sources".to_owned());
    }
    evaluated(step)?;
    step.for_each.as_deref().map_or(Ok(()), for_each::check)?;
    limits::total(spec)?;
    spec.workdir.as_deref().map_or(Ok(()), |path| limits::absolute("`workdir`", path))?;
    spec.user.as_deref().map_or(Ok(()), limits::user)?;
    limits::timeout_ms(spec.timeout_ms)?;
    limits::grace_ms(spec.grace_ms)?;
    limits::resources(&spec.resources)?;
    spec.output_max.map_or(Ok(()), limits::output_max)?;
    if !spec.sources.is_empty() {
        return Err("`spec.sources` must be empty: the coordinator fills it from `sources`".to_owned());
    }
    limits::sources(step.sources.len())?;
    let targets = step.sources.iter().map(|it| &*it.target).chain(step.inputs.iter().map(|it| &*it.target));
    features::datasets::check_writable(&spec.features.shape, "the target", targets)?;
    for source in &step.sources {
        limits::source_path(&source.path)?;
        limits::absolute("the target", &source.target)?;
        if source.deltas.len() > SourceDir::DELTAS_MAX {
            return Err(format!("a source can have at most {} `deltas`", SourceDir::DELTAS_MAX));
        }
        if !source.deltas.is_empty() && source.content.is_none() {
            return Err("a source with `deltas` needs `content`".to_owned());
        }
    }
    step.approval.as_deref().map_or(Ok(()), limits::question)?;
    limits::retry(&step.retry)?;
    limits::priority(step.priority)?;
    step.queue_timeout_ms.map_or(Ok(()), limits::queue_timeout_ms)?;
    step.concurrency.as_ref().map_or(Ok(()), |it| limits::concurrency(&it.group, it.max))?;
    if let Some(cache) = step.cache.as_ref().filter(|cache| !cache.files.is_empty()) {
        limits::cache_patterns(cache.files.len())?;
        cache.files.iter().try_for_each(|pattern| limits::cache_pattern(pattern))?;
    }
    step.cache_key.as_deref().map_or(Ok(()), limits::cache_key)
}

/// Checks a step's inputs and run-time expressions. Every step whose results they use must be one of its dependencies.
fn evaluated(step: &PlannedStep) -> Result<(), String> {
    if !step.is_evaluated() {
        return Ok(());
    }
    let waits_for: HashSet<_> = step.waits_for().collect();
    let named = step.deferred.iter().flat_map(|deferred| deferred.steps.values().flatten().chain(&deferred.may_fail));
    if let Some(other) = step.inputs.iter().map(|input| &input.from).chain(named).find(|it| !waits_for.contains(it)) {
        return Err(format!("it uses the results of `{other}`, but does not wait for it"));
    }
    step.inputs.iter().try_for_each(outputs::check_input)?;
    step.deferred.as_deref().map_or(Ok(()), |deferred| self::deferred(step, deferred))
}

fn deferred(step: &PlannedStep, deferred: &Deferred) -> Result<(), String> {
    deferred.codes().try_for_each(deferred::check_code)?;
    deferred.env.keys().try_for_each(|name| limits::env_name(name))?;
    let names_image = matches!(step.parent, Parent::Image(_)) && step.spec.features.build.is_none();
    if deferred.image.is_some() && !(names_image && (deferred.matrix.is_some() || step.for_each.is_some())) {
        return Err(
            "only the name of an image in a computed matrix can be deferred, or that of a step with `for_each`"
                .to_owned(),
        );
    }
    let Some(matrix) = &deferred.matrix else { return Ok(()) };
    let adjustments = || matrix.include.iter().chain(&matrix.exclude);
    let mut sizes = adjustments().map(indexmap::IndexMap::len).chain([matrix.axes.len(), matrix.inherited.len()]);
    if sizes.any(|names| names > MATRIX_NAMES_MAX) || adjustments().count() > 2 * ADJUSTMENTS_MAX {
        return Err("its matrix has too many names or entries".to_owned());
    }
    Ok(())
}
