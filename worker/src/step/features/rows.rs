//! Handles a row of a data set on the worker. The command gets the row as a file, and may declare the row unscored.

use std::collections::BTreeMap;

use longshore_engine::{CommandSpec, Provided};
use longshore_protocol::InfraStage;
use longshore_protocol::features::{REPEAT_VARIABLE, ROW_KEY_VARIABLE, ROW_VARIABLE, UNSCORED_VALUE};
use longshore_protocol::job::StepSpec;
use longshore_protocol::outcome::InfraCause;

use crate::step::task::{End, Task};

/// The maximum length of the reason in the outcome of a data set row that has declared itself impossible to score. The
/// reason is shortened, because an outcome takes one line in tables and is sent in heartbeats. The step's values keep
/// the full reason.
const REASON_CHARS_MAX: usize = 500;

/// Passes the step's data set row to the command, if the step has a row. Environment variables that the pipeline sets
/// override the row's variables, as they override Longshore's other variables.
pub(crate) fn give(mut command: CommandSpec, spec: &StepSpec, is_supervised: bool) -> CommandSpec {
    let Some(row) = &spec.features.row else { return command };
    let variables = [
        (ROW_VARIABLE, Provided::row_path(is_supervised).to_owned()),
        (ROW_KEY_VARIABLE, row.key.clone()),
        (REPEAT_VARIABLE, row.repeat.to_string()),
    ];
    let variables = variables.into_iter().filter(|(name, _)| !spec.env.contains_key(*name));
    command.env.extend(variables.map(|(name, value)| (name.to_owned(), value)));
    // End the row with a newline, because a shell's `read` fails on a line without a trailing newline.
    command.provided.row = Some(format!("{}\n", row.json));
    command
}

/// If the task is a row that has declared itself unscored in `values`, returns the reason that it gave.
pub(super) fn unscored<'a>(task: &Task, values: &'a BTreeMap<String, String>) -> Option<&'a str> {
    task.job.spec.features.row.as_ref().and(values.get(UNSCORED_VALUE)).map(String::as_str)
}

/// Replaces the step's outcome if its command has declared that the data set row cannot be scored. Call after the
/// step's output values have been collected.
pub(super) async fn unless_unscored(task: &mut Task, end: End) -> End {
    let is_own = end.outcome.is_passed() || end.outcome.is_users_failure();
    let Some(reason) = task.outputs.as_ref().filter(|_| is_own).and_then(|outputs| unscored(task, &outputs.values))
    else {
        return end;
    };
    let line: String = reason.trim().lines().next().unwrap_or_default().chars().take(REASON_CHARS_MAX).collect();
    let reason = if line.is_empty() { InfraCause::Unscored.into() } else { InfraCause::Unscored.with(line) };
    task.note("the row has declared itself unscored").await;
    End { usage: end.usage, ..End::infra(InfraStage::Exec, reason) }
}
