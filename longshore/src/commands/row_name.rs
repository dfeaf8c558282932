//! Finds the row that a user named: `solve#17`, or `solve --row KEY`.

use longshore_client::{Client, ClientError};
use longshore_core::view::{RunView, StepView};
use longshore_pipeline::{RowId, find_name};
use longshore_protocol::StepName;
use reqwest::StatusCode;

use super::step_name::{find_step, listed};
use crate::cli::RowArgs;
use crate::failure::Failure;
use crate::render::format::shell_quoted;
use crate::render::rows::members;

/// The row that a step's name and `--row` select. `None` if they select no row.
pub(super) async fn find_row(
    client: &Client,
    run: &RunView,
    typed: Option<&str>,
    args: &RowArgs,
) -> Result<Option<StepView>, Failure> {
    let name = match (&args.row, typed) {
        (Some(key), _) => Some(by_key(client, run, with_rows(typed, run)?, key, args.repeat.unwrap_or(1)).await?),
        (None, Some(typed)) => by_number(typed, run),
        (None, None) => None,
    };
    let Some(name) = name else { return Ok(None) };
    match client.step(run.summary.run, &name).await {
        Ok(row) => Ok(Some(row)),
        Err(ClientError::Refused { status: StatusCode::NOT_FOUND, .. }) => Err(no_such_row(&format!("`{name}`"), run)),
        Err(error) => Err(error.into()),
    }
}

/// Fails if the step has data rows, with an error that asks the user to select one row. `what` names the requested item
/// in that error, for example "log".
pub(super) fn require_one(step: &StepView, what: &str) -> Result<(), Failure> {
    if step.rows.is_none() {
        return Ok(());
    }
    let first = RowId { number: 1, repeat: 1 }.name(&step.step);
    Err(Failure::input(format!("`{}` has rows, each with its own {what}", step.step))
        .hint(format!("name one with --row KEY, or by its number as in {}", shell_quoted(first.as_str()))))
}

/// Resolves a row name such as `solve#17`. Returns `None` if a step has exactly that name, since step names can contain
/// `#` too.
fn by_number(typed: &str, run: &RunView) -> Option<StepName> {
    let is_step = find_name(typed, run.steps.iter().map(|step| step.step.as_str())).is_some();
    let (step, id) = RowId::of_name(typed).filter(|_| !is_step)?;
    find_name(step.as_str(), members(run).map(|(step, _)| step.step.as_str())).map(|step| id.name(&step.into()))
}

/// Returns the step that the user named. Without a name, returns the run's only step that has data rows.
fn with_rows<'a>(typed: Option<&str>, run: &'a RunView) -> Result<&'a StepName, Failure> {
    let all = || members(run).map(|(step, _)| step);
    let step = match (typed, all().next(), all().nth(1)) {
        (_, None, _) => return Err(Failure::input("--row: no step of the run has `for_each`")),
        (Some(typed), ..) => Some(find_step(typed, run)?).filter(|step| step.rows.is_some()),
        (None, Some(only), None) => Some(only),
        (None, Some(_), Some(_)) => None,
    };
    let missing = || Failure::input("--row needs a step with rows").hint(format!("name one of {}", listed(all())));
    step.map(|step| &step.step).ok_or_else(missing)
}

async fn by_key(client: &Client, run: &RunView, step: &StepName, key: &str, repeat: u32) -> Result<StepName, Failure> {
    let repeats = client.repeats(run.summary.run, step, key).await?;
    let which = if repeats.is_empty() { String::new() } else { format!(" and the repeat {repeat}") };
    let found = repeats.into_iter().find(|row| row.repeat == repeat).map(|row| row.name);
    found.ok_or_else(|| no_such_row(&format!("of `{step}` with the key {key:?}{which}"), run))
}

fn no_such_row(which: &str, run: &RunView) -> Failure {
    Failure::input(format!("no row {which} has begun"))
        .hint(format!("`longshore results {} --format csv` lists the rows", run.summary.run.short()))
}
