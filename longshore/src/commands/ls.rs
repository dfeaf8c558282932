//! `longshore ls`: lists runs, newest first.

use longshore_core::view::RunSummary;

use crate::cli::{LsArgs, Output};
use crate::failure::Failure;
use crate::render::format::{duration, local_time};
use crate::render::style::Style;
use crate::render::table::{Align, Table};
use crate::render::{json, screen};
use crate::runs::Runs;

pub(super) async fn run(args: &LsArgs, output: Output) -> Result<u8, Failure> {
    let runs = Runs::open(&args.remote)?;
    let listed = runs.list(args.limit).await?;
    let text = match output {
        Output::Json => listed.iter().map(json::run).collect(),
        Output::Text if listed.is_empty() => "no runs yet; start one with `longshore run FILE`\n".to_owned(),
        Output::Text => table(&listed, Style::detect()),
    };
    screen::print(text.as_bytes())?;
    // Print the hint about an interrupted run to stderr, because scripts count the lines of the table on stdout.
    if let Some(newest) = listed.iter().find(|summary| summary.interrupted && output == Output::Text) {
        screen::note(&format!(
            "longshore: `{}` resumes where that run was interrupted",
            runs.how_to_resume(newest.run)
        ));
    }
    Ok(0)
}

fn table(listed: &[RunSummary], style: Style) -> String {
    let mut table = Table::new([
        ("run", Align::Left),
        ("name", Align::Left),
        ("outcome", Align::Left),
        ("steps", Align::Right),
        ("submitted", Align::Left),
        ("duration", Align::Right),
    ]);
    for summary in listed {
        table.row([
            summary.run.to_string(),
            summary.name.clone(),
            style.run_state(summary),
            format!("{}/{}", summary.steps_settled, summary.steps),
            local_time(summary.submitted_at_ms),
            summary.took_ms().map(duration).unwrap_or_default(),
        ]);
    }
    table.render()
}
