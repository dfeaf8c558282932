//! Warnings about settings that are valid, but will probably not do what the file's author expects.

use std::collections::{HashMap, HashSet};

use indexmap::IndexSet;
use longshore_protocol::StepName;
use longshore_protocol::job::Command;

use super::deferred::Template;
use super::expression::references;
use super::file::keys::RawPipeline;
use super::limits::{is_script_flag, is_shell};
use super::members::heads_of;
use super::model::{Parent, Pipeline, PlannedStep, SnapshotRule, SourceDir};
use super::paths::is_within;
use super::row_value::uses_row;
use super::rows::RowSource;

/// Returns the pipeline's warnings. A warning about a matrix step appears only once, not once per instance.
pub(super) fn of(raw: &RawPipeline, pipeline: &Pipeline) -> Vec<String> {
    let by_name: HashMap<_, _> = pipeline.steps.iter().map(|step| (&step.name, step)).collect();
    let with_pool: HashSet<&str> =
        raw.steps.iter().filter(|step| step.pool.is_some()).map(|step| &*step.name).collect();
    let mut warnings = IndexSet::new();
    let heads = heads_of(&pipeline.steps);
    for (at, step) in pipeline.steps.iter().enumerate() {
        let name = step.name.base();
        let parent = if let Parent::Step(parent) = &step.parent { by_name.get(parent) } else { None };
        let found = [
            value_in_script(step),
            sources_in_cache(step),
            heads[at].and_then(|_| image_for_each_row(step)),
            heads[at].and_then(|head| rows_in_key(step, &pipeline.steps[head], &by_name)),
            parent.filter(|_| heads[at].is_some_and(|head| head != at)).and_then(|parent| unused_cache(step, parent)),
            parent.filter(|_| !with_pool.contains(name)).and_then(|parent| other_pool(step, parent)),
        ];
        warnings.extend(found.into_iter().flatten().map(|warning| format!("step `{name}`: {warning}")));
    }
    // Warn only about the first step whose shell would drop an environment variable. A variable in the pipeline's
    // top-level `env` would otherwise cause a warning for every step.
    let lost = |step: &PlannedStep| Some(format!("step `{}`: {}", step.name.base(), lost_variable(step)?));
    warnings.extend(pipeline.steps.iter().find_map(lost));
    warnings.into_iter().collect()
}

fn other_pool(child: &PlannedStep, parent: &PlannedStep) -> Option<String> {
    let own = &child.spec.pool;
    let parents = &parent.spec.pool;
    (own != parents).then(|| {
        format!(
            "it runs in pool {own}, with the files that `{}` made in pool {parents}; write `pool: {parents}`, or \
             `pool: {own}` if that is intended",
            parent.name.base()
        )
    })
}

fn image_for_each_row(member: &PlannedStep) -> Option<String> {
    (member.snapshot == SnapshotRule::Always).then(|| {
        "`snapshot: always` keeps an image for each row; to keep some of its files, list them under `outputs`"
            .to_owned()
    })
}

/// Warns about a cached step whose parent runs for the same rows, but is not cached.
fn unused_cache(member: &PlannedStep, parent: &PlannedStep) -> Option<String> {
    (member.is_cached() && !parent.is_cached()).then(|| {
        let parent = parent.name.base();
        format!(
            "its cached results are never reused, because `{parent}` runs again for each row; remove its `cache`, or \
             give `{parent}` one too"
        )
    })
}

/// Warns if the data file is among the sources of a cached per-row step. The sources of a step and its ancestors are
/// part of each row's cache key, so editing one row would rerun all rows.
fn rows_in_key(member: &PlannedStep, head: &PlannedStep, by_name: &HashMap<&StepName, &PlannedStep>) -> Option<String> {
    let RowSource::File { path } = &head.for_each.as_ref().filter(|_| member.is_cached())?.source else { return None };
    let parent = |step: &&PlannedStep| match &step.parent {
        Parent::Step(parent) => by_name.get(parent).copied(),
        Parent::Image(_) => None,
    };
    let mut sources = std::iter::successors(Some(member), parent).flat_map(|step| &step.sources);
    let dir = &sources.find(|source| is_within(path, &source.path))?.path;
    Some(format!(
        "{path} is among the sources in `{dir}`, so an edit of one row runs all rows again; move it, unless \
         .longshoreignore names it"
    ))
}

fn sources_in_cache(step: &PlannedStep) -> Option<String> {
    let caches = &step.spec.features.shape.caches;
    let within = |source: &SourceDir| caches.iter().find(|cache| is_within(&source.target, &cache.path));
    let cache = step.sources.iter().find_map(within)?;
    Some(format!(
        "its sources go into the cache {}, which keeps the files that you delete; give them another `target`",
        cache.path
    ))
}

/// Warns about an environment variable that the step's shell would drop. Debian's and Alpine's `sh` remove variables
/// from the environment whose names are not valid shell identifiers, so a script would silently miss `discovery.type`.
fn lost_variable(step: &PlannedStep) -> Option<String> {
    let is_shell_name = |name: &str| {
        name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') && !name.starts_with(|c: char| c.is_ascii_digit())
    };
    let Command::Script { shell, .. } = &step.spec.command else { return None };
    let program = shell.first()?.rsplit('/').next().filter(|program| matches!(*program, "sh" | "ash" | "dash"))?;
    let name = step.spec.env.keys().find(|name| !is_shell_name(name))?;
    Some(format!(
        "in many images `{program}` does not pass the variable `{name}` on to the programs that the script starts; use \
         `command` or `shell: [bash, -e]`"
    ))
}

fn value_in_script(step: &PlannedStep) -> Option<String> {
    let deferred = step.deferred.as_ref()?;
    let (key, script) = match step.spec.command {
        Command::Script { .. } => ("run", &deferred.command[..]),
        Command::Argv(_) => ("command", std::slice::from_ref(shell_script(&deferred.command)?)),
    };
    // Do not warn about expressions that only use `outcome(…)`. An outcome is one of five fixed words, so it is safe in
    // shell code.
    let is_value = |code: &&str| {
        uses_row(code) || references(code).is_ok_and(|all| all.is_empty() || all.iter().any(|it| !it.is_outcome))
    };
    let code = script.iter().flat_map(Template::codes).find(is_value)?;
    Some(format!("the value of `{code}` becomes shell code in `{key}`; put it under `env`, and use the variable"))
}

/// The script in a command such as `[sh, -ec, SCRIPT]`. Later words are its arguments, not code.
fn shell_script(words: &[Template]) -> Option<&Template> {
    let mut words = words.iter();
    words.find(|word| is_shell(&word.to_string()))?;
    words.find(|word| is_script_flag(&word.to_string()))?;
    words.find(|word| !word.is_plain() || !word.to_string().starts_with('-'))
}
