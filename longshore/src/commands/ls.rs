//! `longshore ls`: lists runs, newest first.

use longshore_core::view::RunSummary;
use longshore_storage::store::runs::RunFilter;
use longshore_wire::repositories::labels::{AUTHOR, BRANCH, COMMIT, REPOSITORY, TITLE};

use crate::cli::{LsArgs, Output};
use crate::failure::Failure;
use crate::render::format::{ago, duration, local_time};
use crate::render::steps::printable_cell;
use crate::render::style::Style;
use crate::render::table::Table;
use crate::render::{json, screen};
use crate::runs::{self, Runs};

/// Longer branch names and commit titles are cut, so that a row fits into a wide terminal.
const BRANCH_CHARS_MAX: usize = 20;
const TITLE_CHARS_MAX: usize = 40;

pub(super) async fn run(args: &LsArgs, output: Output) -> Result<u8, Failure> {
    let runs = Runs::open(&args.remote)?;
    let filter = filter(args).await?;
    let is_narrowed = args.sandboxes
        || args.state.is_some()
        || args.name.is_some()
        || args.search.is_some()
        || !filter.labels.is_empty();
    let listed = runs.list(&filter, args.limit).await?;
    let text = match output {
        Output::Json => listed.iter().map(json::run).collect(),
        Output::Text if listed.is_empty() && is_narrowed => "no run matches\n".to_owned(),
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

async fn filter(args: &LsArgs) -> Result<RunFilter, Failure> {
    let repository = match &args.repo {
        Some(name) => Some(super::repo::find(&runs::fleet(&args.remote)?, name).await?.repository.label().to_owned()),
        None => None,
    };
    let mut labels: Vec<(&str, &str)> = args.label.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
    for (key, value) in [(REPOSITORY, &repository), (BRANCH, &args.branch), (AUTHOR, &args.author)] {
        labels.extend(value.as_deref().map(|value| (key, value)));
    }
    Ok(RunFilter {
        name: args.name.clone(),
        search: args.search.clone(),
        state: args.state,
        sandboxes: Some(args.sandboxes),
        ..RunFilter::labelled(labels)
    })
}

/// Scripts cut this table into columns, so only a terminal gets short ids, relative times and commits.
fn table(listed: &[RunSummary], style: Style) -> String {
    let has_commits = style.is_terminal && listed.iter().any(|run| run.labels.contains_key(COMMIT));
    let mut table = Table::new(["run", "name", "outcome"]).right(["steps"]).left(["submitted"]).right(["duration"]);
    if has_commits {
        table = table.left(["branch", "commit"]);
    }
    for run in listed {
        let label = |key, chars_max| printable_cell(run.labels.get(key).map_or("", String::as_str), chars_max);
        let mut cells = vec![
            style.run_id(run.run),
            run.name.clone(),
            style.run_state(run),
            format!("{}/{}", run.steps_settled, run.steps),
            if style.is_terminal { ago(run.submitted_at_ms) } else { local_time(run.submitted_at_ms) },
            run.took_ms().map_or_default(duration),
        ];
        if has_commits {
            cells.extend([
                label(BRANCH, BRANCH_CHARS_MAX),
                format!("{:.7} {}", label(COMMIT, usize::MAX), label(TITLE, TITLE_CHARS_MAX)),
            ]);
        }
        table.row(cells);
    }
    table.render()
}
