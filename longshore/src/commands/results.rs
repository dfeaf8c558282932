//! `longshore results RUN [STEP]`: summarizes the results of data rows, exports them, or compares them with another
//! run.

use std::pin::pin;

use futures_util::TryStreamExt as _;
use longshore_client::Client;
use longshore_core::view::{RunView, Verdict};
use longshore_pipeline::select_names;
use longshore_protocol::{RunId, StepName};
use longshore_wire::results::summary::Summary;

use super::step_name::{listed, no_such_step};
use crate::cli::{Output, RecordFormat, ResultsArgs};
use crate::failure::Failure;
use crate::render::changes::Comparison;
use crate::render::rows::members;
use crate::render::sanitize::sanitize;
use crate::render::style::Style;
use crate::render::summary::{NAMED_MAX, details, steps_table};
use crate::render::{json, screen};
use crate::runs;

pub(super) async fn run(args: &ResultsArgs, output: Output) -> Result<u8, Failure> {
    let (runs, run) = runs::find(&args.remote, &args.run).await?;
    let client = runs.client(run)?;
    let step = args.step.as_deref();
    let view = client.run(run).await?;
    let steps = select(step, &view)?;
    if let Some(against) = &args.against {
        let (runs, against) = runs::find(&args.remote, against).await?;
        let other = runs.client(against)?.run(against).await?;
        compare(&client, run, &steps, &other, output).await?;
    } else if let Some(format) = args.format {
        print_records(&client, run, step, format).await?;
    } else {
        let summaries = client.summaries(run, step, args.by.as_deref()).await?;
        print_summaries(&client, run, &summaries, args.by.as_deref(), output).await?;
    }
    // Warn the user, so that partial results are not mistaken for complete ones.
    if view.summary.interrupted {
        screen::note(&format!("longshore: the run was interrupted; `{}` resumes it", runs.how_to_resume(run)));
    } else if view.summary.outcome.is_none() {
        screen::note("longshore: the run is still in progress; these are its results so far");
    }
    Ok(0)
}

/// Prints the summary at the end of `longshore batch`. Prints nothing if no row has a result.
pub(super) async fn print_last_summary(
    client: &Client,
    run: RunId,
    by: Option<&str>,
    output: Output,
) -> Result<(), Failure> {
    if members(&client.run(run).await?).all(|(_, rows)| rows.counts.results() == 0) {
        return Ok(());
    }
    let (summaries, by) = match client.summaries(run, None, by).await {
        // A misspelt `--by` field must neither suppress the summary nor change the exit code.
        Err(error) if by.is_some() && error.is_users_fault() => {
            Failure::input(format!("--by: {error}")).print(false);
            (client.summaries(run, None, None).await?, None)
        }
        summaries => (summaries?, by),
    };
    screen::print(if output == Output::Text { b"\n" } else { b"" })?;
    print_summaries(client, run, &summaries, by, output).await
}

/// Returns the steps that have data rows and match the name or pattern `typed`. Fails if no step matches.
fn select<'a>(typed: Option<&str>, run: &'a RunView) -> Result<Vec<&'a StepName>, Failure> {
    let names = run.steps.iter().map(|step| step.step.as_str());
    let is_selected = typed.map_or_else(|| vec![true; run.steps.len()], |typed| select_names(typed, names));
    let selected: Vec<_> = run.steps.iter().zip(is_selected).filter_map(|(step, is)| is.then_some(step)).collect();
    let with_rows: Vec<_> = selected.iter().filter(|step| step.rows.is_some()).map(|step| &step.step).collect();
    match typed {
        _ if !with_rows.is_empty() => Ok(with_rows),
        Some(typed) if selected.is_empty() => Err(no_such_step(typed, run)),
        Some(typed) if members(run).next().is_some() => Err(Failure::input(format!("`{typed}` has no rows"))
            .hint(format!("steps with rows are {}", listed(members(run).map(|(step, _)| step))))),
        _ => Err(Failure::input(format!("run {} has no step with `for_each`", run.summary.run.short()))
            .hint("`longshore show` has the outcomes of its steps")),
    }
}

async fn print_summaries(
    client: &Client,
    run: RunId,
    summaries: &[Summary],
    by: Option<&str>,
    output: Output,
) -> Result<(), Failure> {
    if output == Output::Json {
        return Ok(summaries.iter().try_for_each(|summary| json::print("summary", summary))?);
    }
    let style = Style::detect();
    screen::print(steps_table(summaries, style).as_bytes())?;
    for summary in summaries {
        let counts = summary.scores.counts;
        let mut not_passed = Vec::new();
        let counts =
            [(Verdict::Failed, counts.failed), (Verdict::Infra, counts.infra), (Verdict::Unscored, counts.unscored)];
        for (verdict, _) in counts.into_iter().filter(|(_, count)| *count > 0) {
            not_passed.push((verdict, client.first_rows(run, &summary.step, verdict, NAMED_MAX.into()).await?));
        }
        screen::print(details(summary, by, &not_passed, style).as_bytes())?;
    }
    Ok(())
}

/// Prints the records. A pipe gets the exact bytes, and a terminal gets whole lines without control sequences.
async fn print_records(client: &Client, run: RunId, step: Option<&str>, format: RecordFormat) -> Result<(), Failure> {
    let format = match format {
        RecordFormat::Jsonl => "jsonl",
        RecordFormat::Csv => "csv",
        RecordFormat::Junit => "junit",
    };
    let is_terminal = Style::detect().is_terminal;
    let mut rest = Vec::new();
    let mut pieces = pin!(client.records(run, step, format).await?);
    while let Some(piece) = pieces.try_next().await? {
        if is_terminal {
            rest.extend_from_slice(&piece);
            let whole = rest.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
            print_sanitized(rest.drain(..whole).as_slice())?;
        } else {
            screen::print(&piece)?;
        }
    }
    Ok(print_sanitized(&rest)?)
}

fn print_sanitized(lines: &[u8]) -> std::io::Result<()> {
    let safe = |line: &[u8]| sanitize(line.strip_suffix(b"\n").unwrap_or(line), false) + "\n";
    screen::print(lines.split_inclusive(|byte| *byte == b'\n').map(safe).collect::<String>().as_bytes())
}

/// Compares the rows' results with another run, and prints each page of differences as it arrives.
async fn compare(
    client: &Client,
    run: RunId,
    steps: &[&StepName],
    other: &RunView,
    output: Output,
) -> Result<(), Failure> {
    let against = other.summary.run;
    let (shared, lacking): (Vec<&StepName>, Vec<&StepName>) =
        steps.iter().partition(|step| members(other).any(|(known, _)| known.step == ***step));
    let lacks = |step: &StepName| format!("run {against} has no step `{step}` with rows");
    if shared.is_empty() {
        let hint = members(other).next().map(|_| format!("it has {}", listed(members(other).map(|(step, _)| step))));
        return Err(Failure::input(lacks(steps[0])).maybe_hint(hint));
    }
    for step in shared {
        let mut comparison = Comparison::new(step, against, output, Style::detect());
        let mut cursor = None;
        loop {
            let page = client.changes(run, step, against, cursor.as_deref()).await?;
            screen::print(comparison.add(&page).as_bytes())?;
            cursor = page.next_cursor;
            if cursor.is_none() {
                break;
            }
        }
        screen::print(comparison.totals().as_bytes())?;
    }
    for step in lacking {
        screen::note(&format!("longshore: {}", lacks(step)));
    }
    Ok(())
}
