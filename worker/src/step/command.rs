//! Converts a step's specification into the command and environment that the Engine runs.

use std::time::Duration;

use indexmap::IndexMap;
use longshore_engine::{CommandSpec, Entrypoint, Provided};
use longshore_protocol::features::{SUMMARY_VARIABLE, Split, VALUES_VARIABLE};
use longshore_protocol::job::{Command, StepSpec};
use longshore_protocol::{Attempt, Fence, RunId, StepName};
use longshore_supervisor::wire::SplitOrder;

/// P17: the margin that the supervisor's own time limit adds to a command's timeout and grace period. The margin lets
/// the worker stop the command first, if the worker is alive.
const LIMIT_SLACK: Duration = Duration::from_secs(10);

/// P18: the environment variable with the number of an exclusive attempt.
pub(crate) const FENCE_VARIABLE: &str = "LONGSHORE_FENCE";

/// The paths of the files that a command appends to and the worker reads afterwards. `None` means that the file is not
/// read.
#[derive(Clone, Copy, Default)]
pub(crate) struct Paths {
    pub(crate) values: Option<&'static str>,
    pub(crate) summary: Option<&'static str>,
}

/// Builds a step's basic command, without the lease of an exclusive step and without extras such as secrets
/// ([`Provided`]).
pub(crate) fn of(fence: &Fence, spec: &StepSpec, entrypoint: &Entrypoint, env: Vec<(String, String)>) -> CommandSpec {
    CommandSpec {
        attempt: fence.to_string(),
        argv: spec
            .features
            .split
            .as_deref()
            .map_or_else(|| entrypoint.argv(&spec.command.argv()), |split| of_part(split, &spec.command)),
        env,
        workdir: spec.workdir.clone(),
        user: spec.user.clone(),
        limit: Duration::from_millis(spec.timeout_ms.saturating_add(spec.grace_ms)) + LIMIT_SLACK,
        lease: None,
        provided: Provided::default(),
    }
}

/// The supervisor's program appends the part's tests to the command.
fn of_part(split: &Split, command: &Command) -> Vec<String> {
    let Split { part, parts, list, containing, durations } = split.clone();
    let durations = durations.map(|_| format!("/{}", Split::DURATIONS_FILE));
    let order = SplitOrder { part, parts, list, containing, durations };
    let mut argv = [order.wrapper(), command.argv()].concat();
    if let Command::Script { shell, .. } = command {
        // A shell takes the first argument after its script as `$0`.
        argv.extend(shell.first().cloned());
    }
    argv
}

/// The environment variables that Longshore and the pipeline add to those of the image. A later value replaces an
/// earlier one.
pub(crate) fn environment(
    run: RunId,
    step: &StepName,
    attempt: Attempt,
    spec: &StepSpec,
    paths: Paths,
) -> Vec<(String, String)> {
    let ours = [
        ("CI", "true".to_owned()),
        ("LONGSHORE_RUN", run.to_string()),
        ("LONGSHORE_STEP", step.to_string()),
        ("LONGSHORE_ATTEMPT", attempt.to_string()),
        ("LONGSHORE_POOL", spec.pool.to_string()),
        // Always set the variable, because a script may write values even if nothing reads them.
        (VALUES_VARIABLE, paths.values.unwrap_or("/dev/null").to_owned()),
        (SUMMARY_VARIABLE, paths.summary.unwrap_or("/dev/null").to_owned()),
    ];
    let mut all: IndexMap<String, String> = ours.map(|(name, value)| (name.to_owned(), value)).into_iter().collect();
    all.extend(spec.env.clone());
    if spec.exclusive {
        // P18: set the fencing token last, so that the pipeline cannot override a value that other systems trust.
        all.insert(FENCE_VARIABLE.to_owned(), attempt.to_string());
    }
    all.into_iter().collect()
}
