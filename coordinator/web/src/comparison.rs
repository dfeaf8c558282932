//! Compares the rows of a step with those of an earlier run, or of another instance of its matrix.

use longshore_core::view::StepView;
use longshore_http::ApiError;
use longshore_pipeline::RowId;
use longshore_protocol::RunId;
use longshore_service::ServiceError;
use longshore_service::results::{self, ChangeCursor, Difference, Member};
use longshore_wire::results::record::Record;
use longshore_wire::results::{Change, ChangeList};
use serde::Serialize;

use crate::answer::{Answers, RowAnswer};
use crate::frame::Frame;
use crate::progress::Progress;
use crate::table::{Asked, filled};

/// How many changed rows of each kind one page names, and for how many it shows both answers.
const CHANGES: u32 = 100;
const ANSWERS_MAX: usize = 3;

#[derive(Serialize)]
pub(crate) struct Comparison {
    run: RunId,
    other: Progress,
    difference: Option<Difference>,
    /// The lowest and the highest change that the `infra` and `unscored` rows allow. `None` without such rows.
    possible_change: Option<[f64; 2]>,
    /// The rows that newly fail, and those that newly pass.
    lists: Vec<Changes>,
}

#[derive(Serialize)]
struct Changes {
    change: Change,
    /// Whether the list begins with the first row.
    is_first: bool,
    list: ChangeList,
    /// The keys of the first rows, with their answers before and now.
    answers: Vec<(String, [RowAnswer; 2])>,
}

impl Comparison {
    pub(crate) async fn of(frame: &Frame<'_>, now: &Member, asked: &Asked) -> Result<Option<Self>, ApiError> {
        let Some((before, view)) = baseline(frame, now, &asked.against).await? else { return Ok(None) };
        let cursor: Option<ChangeCursor> =
            filled(&asked.changes).map(str::parse).transpose().map_err(ServiceError::BadRequest)?;
        if cursor.is_none() {
            results::check_comparable(now, &before, &frame.service.blobs).await?;
        }
        let of_before = Answers::of(frame.service, &before).await?;
        let of_now = Answers::of(frame.service, now).await?;
        let id = |record: &Record| RowId { number: record.number, repeat: record.repeat };
        let mut lists = Vec::new();
        for change in [Change::NewlyFails, Change::NewlyPasses] {
            let from = cursor.filter(|cursor| cursor.change == change);
            let list = results::changes_of_one_kind(now, &before, from.unwrap_or(ChangeCursor::first(change)), CHANGES)
                .await?;
            let mut answers = Vec::new();
            for row in list.changes.iter().take(ANSWERS_MAX) {
                if let Some((old, new)) = before.row(id(&row.before)).await?.zip(now.row(id(&row.now)).await?) {
                    answers.push((row.now.key.clone(), [of_before.read(&old).await?, of_now.read(&new).await?]));
                }
            }
            lists.push(Changes { change, is_first: from.is_none(), list, answers });
        }
        let difference = results::difference(now, &before).await?;
        let ranges = now.counts().rate_range().zip(before.counts().rate_range());
        let open = ranges.filter(|(now, before)| now.is_open() || before.is_open());
        let possible_change = open.map(|(now, before)| [now.low - before.high, now.high - before.low]);
        let other = Progress::of_rows(&before, &view);
        Ok(Some(Self { run: before.run, other, difference, possible_change, lists }))
    }
}

/// Finds the step that [`Asked::against`] names.
pub(crate) async fn baseline(
    frame: &Frame<'_>,
    now: &Member,
    against: &str,
) -> Result<Option<(Member, StepView)>, ApiError> {
    let Some(against) = filled(against) else { return Ok(None) };
    let (run, step) = against.split_once('/').unwrap_or((against, now.step.as_str()));
    let run = frame.service.run_named(frame.caller, run).await?;
    Ok(Some(frame.service.other_member(frame.caller, run, step.into()).await?))
}
