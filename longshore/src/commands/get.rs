//! `longshore get RUN STEP [PATH]`: downloads a step's output files.

use std::path::{Component, Path, PathBuf};

use longshore_core::view::{RunView, StepView};
use longshore_pipeline::{find_name, instance_dir, select_names};
use serde_json::json;

use super::row_name::{find_row, require_one};
use super::step_name::no_such_step;
use crate::cli::{GetArgs, Output};
use crate::failure::Failure;
use crate::outputs::{self, Unpacked};
use crate::render::format::{bytes, counted};
use crate::render::sanitize::printable;
use crate::render::steps::computed_instances;
use crate::render::{json, screen};
use crate::runs;

pub(super) async fn run(args: &GetArgs, output: Output) -> Result<u8, Failure> {
    let wanted = name_among_outputs(args.path.as_deref())?;
    let (runs, run) = runs::find(&args.remote, &args.run).await?;
    let client = runs.client(run)?;
    let view = client.run(run).await?;
    let row = find_row(&client, &view, Some(&args.step), &args.row).await?;
    let steps = match &row {
        Some(row) => vec![(row, None)],
        None => select(&args.step, &view)?,
    };
    steps.iter().try_for_each(|(step, _)| require_one(step, "outputs"))?;
    let mut found = false;
    let mut lacking = Vec::new();
    let mut others = Vec::new();
    for (step, below) in steps {
        let Some(files) = step.output_files() else {
            lacking.push(without_files(step));
            continue;
        };
        let dir = below.as_ref().map_or_else(|| args.dir.clone(), |below| args.dir.join(below));
        let unpacked = outputs::fetch(&client, run, &step.step, files, wanted.clone(), args.dir.clone(), below).await?;
        if unpacked.matched || args.path.is_none() {
            found = true;
            screen::print(report(step, &dir, &unpacked, output).as_bytes())?;
        } else {
            lacking.push(format!("`{}` has no output `{}`", step.step, wanted.display()));
            others = unpacked.others;
        }
    }
    if !found {
        let names: Vec<_> = others.iter().map(|name| printable(&name.to_string_lossy())).collect();
        let hint = (!names.is_empty()).then(|| format!("among its outputs are {}", names.join(", ")));
        return Err(Failure::input(lacking.pop().unwrap_or_default()).maybe_hint(hint));
    }
    for lack in lacking {
        screen::note(&format!("longshore: {lack}"));
    }
    Ok(0)
}

/// Removes a leading `/` or `./` from a path, because output files are named without them.
fn name_among_outputs(path: Option<&Path>) -> Result<PathBuf, Failure> {
    let parts = path.into_iter().flat_map(Path::components);
    if parts.clone().any(|part| part == Component::ParentDir) {
        return Err(Failure::input("the path of an output must not contain `..`"));
    }
    Ok(parts.filter(|part| matches!(part, Component::Normal(_))).collect())
}

/// Returns the steps that match the name `typed`. Each matrix instance is paired with the name of the subdirectory into
/// which its outputs are downloaded.
fn select<'a>(typed: &str, run: &'a RunView) -> Result<Vec<(&'a StepView, Option<String>)>, Failure> {
    let names = || run.steps.iter().map(|step| step.step.as_str());
    let exact = find_name(typed, names()).and_then(|name| run.steps.iter().find(|step| step.step.as_str() == name));
    let instances: Vec<_> = match exact {
        Some(step) => computed_instances(step, run).collect(),
        // Reject patterns. A pattern could match instances of two different matrix steps, whose outputs could then be
        // downloaded into the same subdirectory.
        None if typed.contains(['*', '?']) => Vec::new(),
        None => {
            run.steps.iter().zip(select_names(typed, names())).filter_map(|(step, is)| is.then_some(step)).collect()
        }
    };
    if instances.is_empty() {
        return exact.map(|step| vec![(step, None)]).ok_or_else(|| no_such_step(typed, run));
    }
    Ok(instances.into_iter().map(|step| (step, Some(instance_dir(step.step.as_str())))).collect())
}

fn without_files(step: &StepView) -> String {
    match &step.outcome {
        None => format!("`{}` has not ended yet", step.step),
        Some(outcome) if outcome.is_passed() => format!("`{}` has no `outputs`", step.step),
        Some(outcome) => format!("`{}` handed out no files ({})", step.step, outcome.word()),
    }
}

fn report(step: &StepView, dir: &Path, unpacked: &Unpacked, output: Output) -> String {
    let step = &step.step;
    let dir = dir.to_string_lossy();
    let files = unpacked.files;
    match output {
        Output::Text => format!("{step}: {}, {} in {dir}\n", counted(files, "file"), bytes(unpacked.bytes)),
        Output::Json => {
            json::line("outputs", &json!({ "step": step, "dir": dir, "files": files, "bytes": unpacked.bytes }))
        }
    }
}
