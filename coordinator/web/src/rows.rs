//! The web page of a step with data rows: its counts, its failures, its durations, a comparison, and a table of the
//! rows.

use longshore_core::view::StepView;
use longshore_protocol::StepName;
use longshore_service::ServiceError;
use longshore_service::results::{self, Member, RowFilter, SummaryOptions};
use serde_json::json;

use crate::comparison::Comparison;
use crate::failures::Failures;
use crate::frame::Frame;
use crate::history::earlier;
use crate::progress::{Progress, histogram};
use crate::render::Answer;
use crate::table::{Asked, LINES, Line, Table, filled};

/// The page shows pass@k and mean values only for a step with at most this many results, because all results must be
/// read.
const SUMMARIZED_MAX: u64 = 2000;

/// The same limit if the user has asked for groups, and so is willing to wait some seconds.
const GROUPED_MAX: u64 = 200_000;

/// How many other instances of the matrix are offered for a comparison.
const SIBLINGS_MAX: usize = 50;

pub(crate) async fn show(frame: &Frame<'_>, member: Member, view: &StepView, asked: Asked) -> Answer {
    let Frame { service, found, .. } = frame;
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
    let options = SummaryOptions { by: filled(&asked.by).map(str::to_owned), ..SummaryOptions::default() };
    if member.rows.total.is_some_and(|total| total <= if options.by.is_some() { GROUPED_MAX } else { SUMMARIZED_MAX }) {
        let of_all = results::summarize(&member, &service.blobs, &options).await?;
        progress = progress.with_pass_rate(of_all.scores.pass_rate);
        summary = Some(of_all);
    }
    let earlier = earlier(service, &found.summary, &member.step).await?;
    let earlier: Vec<_> = earlier.into_iter().filter(|(_, step)| step.rows.is_some()).map(|(run, _)| run).collect();
    let containers = member.rows.counts.containers.iter().map(|(from, count)| (count, from.why_new()));
    let shown = json!({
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
        "siblings": siblings(&frame.view.steps, &member.step),
        "comparison": Comparison::of(frame, &member, &asked).await?,
    });
    frame.page("rows.html", shown).await
}

fn siblings<'a>(steps: &'a [StepView], step: &StepName) -> Vec<&'a StepName> {
    let names = steps.iter().filter(|it| it.rows.is_some()).map(|it| &it.step);
    let is_sibling = |name: &&StepName| *name != step && name.base() == step.base() && name.base() != name.as_str();
    names.filter(is_sibling).take(SIBLINGS_MAX).collect()
}
