//! `longshore why RUN [STEP]`: explains the state of steps.

use std::fmt::Write as _;

use longshore_core::view::{RunView, StepView, Verdict};
use longshore_core::why::{About, Charge, TimelineEntry, Why};
use longshore_protocol::Outcome;

use super::log_tail::{NOT_READABLE, log_tail};
use super::row_name::find_row;
use super::step_name::find_step;
use crate::cli::{Output, WhyArgs};
use crate::failure::Failure;
use crate::render::format::{counted, local_date_and_time};
use crate::render::rows::has_rows;
use crate::render::sanitize::printable;
use crate::render::steps::{is_failure, phase_word};
use crate::render::style::{Colour, Style};
use crate::render::{json, screen};
use crate::runs;

/// The maximum number of steps that are explained if the user names no step. Their text fills a few screens.
const STEPS_MAX: usize = 10;

/// How many of each step's latest events are printed if the user names no step.
const EVENTS_MAX: usize = 3;

pub(super) async fn run(args: &WhyArgs, output: Output) -> Result<u8, Failure> {
    let (runs, run) = runs::find(&args.remote, &args.run).await?;
    let client = runs.client(run)?;
    let view = client.run(run).await?;
    let interrupted = view.summary.interrupted.then(|| runs.how_to_resume(run));
    let row = find_row(&client, &view, args.step.as_deref(), &args.row).await?;
    let (steps, more) = match (&row, &args.step) {
        (Some(row), _) => (vec![row], 0),
        (None, Some(name)) => (vec![find_step(name, &view)?], 0),
        (None, None) => steps_to_explain(&view),
    };
    let style = Style::detect();
    let hosts = runs.hosts().await;
    // Print each step as soon as it is ready, because the next step's log may be slow to read.
    for (index, step) in steps.iter().enumerate() {
        let mut why = client.why(run, &step.step).await?;
        let has_failed = step.outcome.as_ref().is_some_and(is_failure) && step.rows.is_none();
        let tail = if has_failed { log_tail(&client, run, &step.step).await } else { Some(Vec::new()) };
        let text = match output {
            // `last_words`, the end of the log, is null if the log cannot be read.
            Output::Json => json::line_with("why", &why, "last_words", tail),
            Output::Text => {
                let tail = tail.unwrap_or_else(|| vec![NOT_READABLE.to_owned()]);
                for sentence in why.timeline.iter_mut().map(|event| &mut event.text).chain(&mut why.now) {
                    *sentence = hosts.name_in(sentence);
                }
                let separator = if index > 0 { "\n" } else { "" };
                format!("{separator}{}", page(&why, &tail, args.step.is_some() || row.is_some(), style))
            }
        };
        screen::print(text.as_bytes())?;
    }
    if output == Output::Text {
        screen::print(hints(&view, steps.is_empty(), more, interrupted.as_deref(), style).as_bytes())?;
        let is_about_rows = steps.is_empty() || steps.iter().any(|step| step.rows.is_some());
        if is_about_rows && has_rows(&view, &[Verdict::Failed, Verdict::Infra, Verdict::Unscored]) {
            let run = run.short();
            let hint = format!(
                "not all rows passed; `longshore results {run}` names some, `longshore why {run} STEP --row KEY` explains one"
            );
            screen::print(format!("\n{}\n", style.paint(Colour::Dim, &hint)).as_bytes())?;
        }
    }
    Ok(0)
}

/// Selects the first few steps that are unfinished or did not pass. Also returns how many such steps were left out.
/// Skipped steps are selected only if there is nothing else to explain.
fn steps_to_explain(run: &RunView) -> (Vec<&StepView>, usize) {
    let is_skipped = |step: &&StepView| matches!(step.outcome, Some(Outcome::Skipped { .. }));
    let not_passed = run.steps.iter().filter(|step| step.outcome != Some(Outcome::Passed));
    let mut steps: Vec<&StepView> = not_passed.clone().filter(|step| !is_skipped(step)).collect();
    if steps.is_empty() {
        steps = not_passed.collect();
    }
    let more = steps.len().saturating_sub(STEPS_MAX);
    steps.truncate(STEPS_MAX);
    (steps, more)
}

/// Suggests commands to run next.
fn hints(run: &RunView, all_passed: bool, more: usize, resume: Option<&str>, style: Style) -> String {
    let run = run.summary.run.short();
    let mut text = String::new();
    if all_passed {
        let _ = writeln!(text, "every step passed; `longshore why {run} STEP` explains one");
    }
    if more > 0 {
        let more = counted(u64::try_from(more).unwrap_or(u64::MAX), "more step");
        let hint = format!("{more} did not pass; `longshore why {run} STEP` explains one");
        let _ = writeln!(text, "\n{}", style.paint(Colour::Dim, &hint));
    }
    if let Some(command) = resume {
        let hint = format!("the run was interrupted: its process is gone; resume it with `{command}`");
        let _ = writeln!(text, "\n{}", style.paint(Colour::Yellow, &hint));
    }
    text
}

/// Formats a step's history, oldest event first, followed by what the step is waiting for. Shows only the latest events
/// unless `in_full` is set.
fn page(why: &Why, log_tail: &[String], in_full: bool, style: Style) -> String {
    let state = match &why.outcome {
        Some(outcome) => style.outcome(outcome, false),
        None => style.paint(Colour::Cyan, phase_word(why.phase)),
    };
    let mut text = format!("{}  {state}\n", style.paint(Colour::Bold, why.step.as_str()));
    let skipped = if in_full { 0 } else { why.timeline.len().saturating_sub(EVENTS_MAX) };
    let mut last_date = String::new();
    for event in &why.timeline[skipped..] {
        let (date, time) = local_date_and_time(event.at_ms);
        if date != last_date {
            let _ = writeln!(text, "  {}", style.paint(Colour::Dim, &date));
            last_date = date;
        }
        let _ = writeln!(text, "  {}  {}", style.paint(Colour::Dim, &time), event_text(event, style));
    }
    for now in &why.now {
        let label = style.paint(Colour::Cyan, &format!("{:<10}", "now"));
        let now = style.paint(Colour::Bold, now);
        let _ = writeln!(text, "  {label}  {now}");
    }
    if !log_tail.is_empty() {
        let _ = writeln!(text, "  {}", style.paint(Colour::Dim, "the end of its log:"));
        for line in log_tail {
            let _ = writeln!(text, "    {line}");
        }
    }
    text
}

fn event_text(event: &TimelineEntry, style: Style) -> String {
    let text = printable(&event.text);
    let colour = match (event.about, event.charge) {
        (_, Some(Charge::User)) => Colour::Red,
        (_, Some(Charge::Fleet)) => Colour::Magenta,
        (About::Retried | About::Cancelled | About::Files, _) => Colour::Yellow,
        (About::Settled, _) => Colour::Bold,
        _ => return text,
    };
    style.paint(colour, &text)
}
