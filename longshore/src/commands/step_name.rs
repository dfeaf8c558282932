//! Finds the step that a user named.

use longshore_client::{Client, ClientError};
use longshore_core::view::{RunView, StepView};
use longshore_pipeline::{find_name, select_names};
use longshore_protocol::RunId;
use reqwest::StatusCode;

use crate::failure::Failure;
use crate::render::format::shell_quoted;

/// How many step names a hint lists: a few terminal lines' worth.
const NAMES_MAX: usize = 20;

/// Resolves a name that the user typed to the exact name of one of the run's steps or rebuilds.
pub(super) fn known_name<'a>(typed: &str, run: &'a RunView) -> Result<&'a str, Failure> {
    let steps = run.steps.iter().map(|step| step.step.as_str());
    let rebuilds = run.steps.iter().flat_map(|step| &step.rebuilds).map(|rebuild| rebuild.name.as_str());
    find_name(typed, steps.chain(rebuilds)).ok_or_else(|| no_such_step(typed, run))
}

pub(super) fn find_step<'a>(name: &str, run: &'a RunView) -> Result<&'a StepView, Failure> {
    let known = known_name(name, run)?;
    run.steps.iter().find(|step| step.step.as_str() == known).ok_or_else(|| no_such_step(name, run))
}

/// Returns `answer`, but replaces a "not found" error with a more helpful message about the unknown step name.
pub(super) async fn or_no_such_step<T>(
    answer: Result<T, ClientError>,
    client: &Client,
    run: RunId,
    typed: &str,
) -> Result<T, Failure> {
    match answer {
        Err(error @ (ClientError::StepName { .. } | ClientError::Refused { status: StatusCode::NOT_FOUND, .. })) => {
            let view = client.run(run).await?;
            let exists = select_names(typed, view.steps.iter().map(|step| step.step.as_str())).contains(&true);
            Err(if exists {
                error.or_too_old("this operation for single steps").into()
            } else {
                no_such_step(typed, &view)
            })
        }
        answer => Ok(answer?),
    }
}

/// The error for an unknown step. Its hint lists the existing steps, because the names of matrix steps are easily
/// mistyped.
pub(super) fn no_such_step(step: &str, run: &RunView) -> Failure {
    Failure::input(format!("the run has no step `{step}`")).hint(format!("its steps are {}", listed(run.steps.iter())))
}

/// Lists the first few step names for a hint.
pub(super) fn listed<'a>(mut steps: impl Iterator<Item = &'a StepView>) -> String {
    // Quote names with spaces or punctuation, which could otherwise be misread as several names.
    let needs_quotes = |name: &str| name.contains([' ', ',', '\'', '"']);
    let quoted = |name: &str| if needs_quotes(name) { shell_quoted(name) } else { name.to_owned() };
    let names = steps.by_ref().take(NAMES_MAX).map(|other| quoted(other.step.as_str()));
    let names = names.collect::<Vec<_>>().join(", ");
    let more = if steps.next().is_some() { ", … (`longshore show` lists all)" } else { "" };
    names + more
}
