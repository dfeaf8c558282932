//! The web page of a step with data rows: its counts, its failures, its durations, a comparison, and a table of the
//! rows. All rows are read only when the step is compared with a step that has different input data.

use longshore_core::view::StepView;
use longshore_http::ApiError;
use longshore_protocol::{RunId, StepName};
use longshore_service::caller::Caller;
use longshore_service::results::{self, ChangeCursor, Member, RowFilter, SummaryOptions};
use longshore_service::runs::find::FoundRun;
use longshore_service::{Service, ServiceError};
use longshore_wire::results::{Change, ChangeList};
use serde::Serialize;
use serde_json::json;

use crate::failures::Failures;
use crate::history::earlier;
use crate::progress::{Progress, histogram};
use crate::render::{Answer, page};
use crate::table::{Asked, LINES, Line, Table, filled};

/// The page shows pass@k and mean values only for a step with at most this many results, because all results must be
/// read.
const SUMMARIZED_MAX: u64 = 2000;

/// How many changed rows of each kind a comparison lists on one page.
const CHANGES: u32 = 100;

/// How many other instances of the matrix are offered for a comparison.
const SIBLINGS_MAX: usize = 50;

#[derive(Serialize)]
struct Comparison {
    run: RunId,
    other: Progress,
    /// The rows that newly fail, and those that newly pass.
    lists: Vec<Changes>,
}

#[derive(Serialize)]
struct Changes {
    change: Change,
    /// Whether the list begins with the first row.
    is_first: bool,
    list: ChangeList,
}

pub(crate) async fn show(
    service: &Service,
    caller: &Caller,
    found: &FoundRun,
    member: Member,
    view: &StepView,
    asked: Asked,
) -> Answer {
    let filter = RowFilter {
        state: asked.state()?,
        key: None,
        prefix: filled(&asked.key).map(str::to_owned),
        order: asked.order,
        descending: asked.descending,
        after: filled(&asked.cursor).map(str::parse).transpose().map_err(ServiceError::BadRequest)?,
    };
    let (rows, next) = results::list(&member, &filter, LINES).await?;
    let lines = rows.iter().map(|row| Line::of_row(row, member.rows.repeat > 1));
    let mut progress = Progress::of_rows(&member, view);
    let mut summary = None;
    if member.rows.total.is_some_and(|total| total <= SUMMARIZED_MAX) {
        let of_all = results::summarize(&member, &service.blobs, &SummaryOptions::default()).await?;
        progress = progress.with_pass_rate(of_all.scores.pass_rate);
        summary = Some(of_all);
    }
    let earlier = earlier(service, &found.summary, &member.step).await?;
    let earlier: Vec<_> = earlier.into_iter().filter(|(_, step)| step.rows.is_some()).map(|(run, _)| run).collect();
    let containers = member.rows.counts.containers.iter().map(|(from, count)| (count, from.why_new()));
    let shown = json!({
        "run": found.summary,
        "done": found.done || found.summary.interrupted,
        "asked": asked,
        "progress": progress,
        "rows": member.rows,
        "never_began": member.never_began().map(|(count, _)| count),
        "containers": containers.collect::<Vec<_>>(),
        "summary": summary,
        "failures": Failures::of_rows(&member).await?,
        "histogram": histogram(&member.rows.counts.durations),
        "table": Table::of(lines.collect(), next.map(|next| next.to_string())),
        "earlier": earlier,
        "siblings": siblings(found, &member.step).await?,
        "comparison": compare(service, caller, &member, &asked).await?,
    });
    Ok(page("rows.html", Some(caller), &shown))
}

async fn siblings(found: &FoundRun, step: &StepName) -> Result<Vec<StepName>, ApiError> {
    if step.base() == step.as_str() {
        return Ok(Vec::new());
    }
    let steps = found.state().await?.view.steps.into_iter().filter(|it| it.rows.is_some()).map(|it| it.step);
    let is_sibling = |name: &StepName| name != step && name.base() == step.base() && name.base() != name.as_str();
    Ok(steps.filter(is_sibling).take(SIBLINGS_MAX).collect())
}

async fn compare(
    service: &Service,
    caller: &Caller,
    now: &Member,
    asked: &Asked,
) -> Result<Option<Comparison>, ApiError> {
    let Some(against) = filled(&asked.against) else { return Ok(None) };
    let (run, step) = against.split_once('/').unwrap_or((against, now.step.as_str()));
    let run = run.parse().map_err(|_| ServiceError::BadRequest("`against` is not the id of a run".to_owned()))?;
    let (before, view) = service.other_member(caller, run, step.into()).await?;
    let cursor: Option<ChangeCursor> =
        filled(&asked.changes).map(str::parse).transpose().map_err(ServiceError::BadRequest)?;
    if cursor.is_none() {
        results::check_comparable(now, &before, &service.blobs).await?;
    }
    let mut lists = Vec::new();
    for change in [Change::NewlyFails, Change::NewlyPasses] {
        let from = cursor.filter(|cursor| cursor.change == change);
        let list = results::changes_of_one_kind(now, &before, from.unwrap_or(ChangeCursor::first(change)), CHANGES);
        lists.push(Changes { change, is_first: from.is_none(), list: list.await? });
    }
    Ok(Some(Comparison { run, other: Progress::of_rows(&before, &view), lists }))
}
