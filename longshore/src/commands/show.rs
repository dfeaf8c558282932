//! `longshore show RUN`: prints a run and its steps.

use std::fmt::Write as _;

use longshore_client::Client;
use longshore_core::view::{AttemptView, RunView, StepView};
use longshore_wire::repositories::labels::{NUMBER, REPOSITORY, TITLE};
use longshore_wire::workers::Hosts;

use super::log_tail::{NOT_READABLE, cause_lines, log_tail, tests_text};
use crate::cli::{OneRunArgs, Output};
use crate::failure::Failure;
use crate::render::format::{bytes, counted, duration, local_time, outcome_text};
use crate::render::rows::{containers_table, next_commands, rows_table};
use crate::render::sanitize::printable;
use crate::render::steps::{failed_steps, failure, has_log, rebuild_reason, steps_table};
use crate::render::style::{Colour, Style};
use crate::render::table::Table;
use crate::render::{json, screen};
use crate::runs;

/// The length at which output values are truncated to fit one terminal line. `--output json` prints them in full.
const VALUE_CHARS_MAX: usize = 72;

pub(super) async fn run(args: &OneRunArgs, output: Output) -> Result<u8, Failure> {
    let (runs, run) = runs::find(&args.remote, &args.run).await?;
    let client = runs.client(run)?;
    let view = client.run(run).await?;
    let interrupted = view.summary.interrupted;
    if output == Output::Json {
        screen::print(json::line_with("run", &view, "interrupted", interrupted).as_bytes())?;
        return Ok(0);
    }
    let style = Style::detect();
    // Print the run before its logs, which may be slow to read.
    screen::print(page(&view, &runs.hosts().await, style).as_bytes())?;
    print_failures(&client, &view, style).await?;
    screen::print(tests_text(&client, &view, style).await.as_bytes())?;
    if interrupted {
        let hint = format!("its process is gone; resume the run with `{}`", runs.how_to_resume(run));
        screen::print(format!("\n{}\n", style.paint(Colour::Yellow, &hint)).as_bytes())?;
    }
    Ok(0)
}

/// Prints the first error and the last lines of each failed step's log (promise 5).
async fn print_failures(client: &Client, run: &RunView, style: Style) -> Result<(), Failure> {
    for (view @ StepView { step, .. }, outcome) in failed_steps(run) {
        let tail = if has_log(view) { log_tail(client, run.summary.run, step).await } else { Some(Vec::new()) };
        let lines = match tail {
            Some(tail) => [cause_lines(client, run.summary.run, step).await, tail].concat(),
            None => vec![NOT_READABLE.to_owned()],
        };
        screen::print(failure(step, outcome, &lines, style).as_bytes())?;
    }
    Ok(())
}

fn page(run: &RunView, hosts: &Hosts, style: Style) -> String {
    let summary = &run.summary;
    let number = summary.labels.get(NUMBER).map_or_default(|number| format!(" #{number}"));
    let mut text = format!("{}{number}  {}\n", style.paint(Colour::Bold, &summary.name), summary.run);
    text.extend(summary.labels.get(TITLE).map(|title| format!("{}\n", printable(title))));
    text.push_str(&style.run_state(summary));
    if let Some(took) = summary.took_ms() {
        let _ = write!(text, " in {}", duration(took));
    }
    let _ = write!(text, ", submitted {}", local_time(summary.submitted_at_ms));
    if let Some(retried) = summary.retried_at_ms {
        let _ = write!(text, ", retried {}", local_time(retried));
    }
    if let Some(repository) = summary.labels.get(REPOSITORY) {
        let _ = write!(text, "\n{repository}");
        for (key, before) in
            [("branch", ""), ("tag", "tag "), ("pull_request", "PR #"), ("commit", ""), ("author", "by ")]
        {
            text.extend(summary.labels.get(key).map(|value| format!("  {before}{value}")));
        }
    }
    text.push_str("\n\n");
    text.push_str(&steps_table(run, hosts, style));
    text.push_str(&rows_table(run, style));
    text.push_str(&next_commands(run, style));
    text.push_str(&containers_table(run));
    for step in run.steps.iter().filter(|step| step.rows.is_none()) {
        push_history(step, hosts, &mut text, style);
    }
    text.push_str(&outputs_table(run));
    text.push_str(&usage_table(run));
    text.push_str(&observed_table(run));
    text
}

/// Lists a step's attempts and rebuilds, unless they add nothing to what the table of steps already shows.
fn push_history(step: &StepView, hosts: &Hosts, text: &mut String, style: Style) {
    let is_infra = step.outcome.as_ref().is_some_and(longshore_protocol::Outcome::is_infra);
    if step.attempts.len() < 2 && !is_infra && step.rebuilds.is_empty() {
        return;
    }
    let _ = writeln!(text, "\n{}", style.paint(Colour::Bold, step.step.as_str()));
    for attempt in &step.attempts {
        let _ = writeln!(text, "  {}", attempt_line(attempt, hosts));
    }
    for rebuild in &step.rebuilds {
        let _ = writeln!(text, "  {}", rebuild_reason(rebuild));
        for attempt in &rebuild.attempts {
            let _ = writeln!(text, "    {}", attempt_line(attempt, hosts));
        }
    }
}

/// Describes an attempt, as in `attempt 1 on east-1: passed`.
fn attempt_line(attempt: &AttemptView, hosts: &Hosts) -> String {
    let AttemptView { attempt, worker, outcome, .. } = attempt;
    match (worker, outcome.as_ref().map(|outcome| printable(&hosts.name_in(&outcome_text(outcome))))) {
        (Some(worker), Some(outcome)) => format!("attempt {attempt} on {}: {outcome}", hosts.name(worker.as_str())),
        (Some(worker), None) => format!("attempt {attempt} on {}: no outcome", hosts.name(worker.as_str())),
        (None, Some(outcome)) => format!("attempt {attempt}: {outcome}"),
        (None, None) => format!("attempt {attempt}: no worker took it"),
    }
}

/// Formats a table of the steps' output files and output values. Long values are truncated.
fn outputs_table(run: &RunView) -> String {
    let mut table = Table::new(["step", "outputs"]);
    for (step, outputs) in run.steps.iter().filter_map(|step| Some((&step.step, step.outputs.as_ref()?))) {
        let files = outputs
            .files
            .iter()
            .map(|files| format!("{}, {} packed", counted(files.files, "file"), bytes(files.bytes)));
        let values = outputs.values.iter().map(|(key, value)| printable(&format!("{key}={}", beginning(value))));
        for text in files.chain(values) {
            table.row([step.to_string(), text]);
        }
    }
    table.section()
}

fn beginning(value: &str) -> String {
    let shown: String = value.lines().next().unwrap_or_default().chars().take(VALUE_CHARS_MAX).collect();
    if shown == value { shown } else { shown + "…" }
}

/// A table of the resource limits that each step's last attempt hit, and the network hosts that it tried to reach.
fn observed_table(run: &RunView) -> String {
    let observed = run.steps.iter().filter_map(|step| Some((&step.step, step.attempts.last()?.observed.as_ref()?)));
    let lists = observed.flat_map(|(step, it)| it.lists().into_iter().map(move |list| (step, list)));
    let mut table = Table::new(["step", "", ""]);
    for (step, (what, list)) in lists {
        table.row([step.to_string(), what.to_owned(), list.join(", ")]);
    }
    table.section()
}

/// Formats a table of each step's CPU time and memory use. Only steps whose usage the supervisor measured are listed.
fn usage_table(run: &RunView) -> String {
    let used = (run.steps.iter())
        .filter_map(|step| Some((&step.step, step.attempts.iter().rev().find_map(|attempt| attempt.usage)?)));
    let mut table = Table::new(["step"]).right(["user", "system", "peak memory", "largest process"]);
    for (step, usage) in used {
        let user = duration(usage.user_ms);
        let system = duration(usage.system_ms);
        table.row([
            step.to_string(),
            user,
            system,
            usage.peak_memory_bytes.map_or_default(bytes),
            bytes(usage.max_rss_bytes),
        ]);
    }
    table.section()
}

#[cfg(test)]
mod tests {
    use longshore_core::view::{RebuildView, RunSummary, StepPhase};
    use longshore_protocol::event::Usage;
    use longshore_protocol::{Attempt, ExecutionId, Outcome, RunId};

    use super::*;

    fn attempt(worker: &str, usage: Option<Usage>) -> AttemptView {
        AttemptView {
            attempt: Attempt::FIRST,
            worker: Some(worker.parse().unwrap()),
            container: None,
            dispatched_at_ms: 0,
            accepted_at_ms: None,
            started_at_ms: None,
            ended_at_ms: None,
            outcome: Some(Outcome::Passed),
            snapshot: None,
            parked: true,
            output: None,
            phases: None,
            usage,
            observed: None,
            log_closed: true,
            origin: None,
            container_use: None,
            tests: None,
        }
    }

    #[test]
    fn p20_a_rebuild_is_listed_below_its_step() {
        let run = RunId::new();
        let name = "build".into();
        let execution = ExecutionId::of_step(run, &name);
        let rebuild = RebuildView {
            name: "build~1".into(),
            execution: ExecutionId::of_rebuild(execution, 1),
            because: Some("test did not find it".to_owned()),
            phase: StepPhase::Settled,
            outcome: Some(Outcome::Passed),
            attempts: vec![attempt("west", None)],
        };
        let usage =
            Usage { user_ms: 1_200, system_ms: 300, max_rss_bytes: 48_000_000, peak_memory_bytes: Some(96_000_000) };
        let build = StepView {
            step: name,
            execution,
            phase: StepPhase::Settled,
            outcome: Some(Outcome::Passed),
            cancelling: false,
            awaits_approval: None,
            failure_allowed: false,
            cached: false,
            attempts: vec![attempt("east", Some(usage))],
            rebuilds: vec![rebuild],
            rows: None,
            outputs: None,
        };
        let summary = RunSummary {
            run,
            name: "p".to_owned(),
            tenant: "default".to_owned(),
            labels: [].into(),
            submitted_at_ms: 0,
            settled_at_ms: None,
            retried_at_ms: None,
            retries: 0,
            outcome: None,
            cancelling: false,
            steps: 1,
            steps_settled: 1,
            detached: false,
            interrupted: false,
        };
        let page = page(&RunView { summary, steps: vec![build] }, &Hosts::default(), Style::PLAIN);
        let expected = "
build
  attempt 1 on east: passed
  rebuilt as build~1, its files were lost: test did not find it
    attempt 1 on west: passed

step    user  system  peak memory  largest process
build  1.2 s   0.3 s     91.6 MiB         45.8 MiB
";
        assert!(page.ends_with(expected), "{page}");
    }
}
