//! Checks that the results of two steps can be compared. A comparison is rejected if it would match unrelated data
//! rows, or if the steps have no scored row in common and it would misleadingly report no changes.

use longshore_core::journal::Entry;
use longshore_core::view::{RowView, Verdict};
use longshore_protocol::features::ROW_BYTES_MAX;
use longshore_storage::blobs::Blobs;
use longshore_storage::store::results::{RowCursor, Rows};
use serde_json::Value;

use super::changes::{EXAMINED_MAX, twins};
use super::data::DataReader;
use super::error::ResultsError;
use super::member::Member;

/// Checks that two steps' rows can be compared. Call this before the first page of changes. The check might read all
/// rows, unless both steps have the same data.
pub async fn check_comparable(now: &Member, before: &Member, blobs: &Blobs) -> Result<(), ResultsError> {
    let lines = |member: &Member| member.rows.data.as_ref().map(|data| data.lines.clone());
    if lines(now) != lines(before) && !(has_key(now).await? && has_key(before).await?) {
        check_same_positions(now, before, blobs).await?;
    }
    // Fail if no row has a score in both steps. Check this only after both steps have ended, because a running step can
    // still produce such a row.
    if now.outcome.is_some() && before.outcome.is_some() && !share_scored_row(now, before).await? {
        return Err(ResultsError::NoCommonRow(now.step.clone()));
    }
    Ok(())
}

async fn has_key(member: &Member) -> Result<bool, ResultsError> {
    if member.rows.data.as_ref().is_some_and(|data| data.has_named_rows) {
        return Ok(true);
    }
    let Some(Entry::Submitted { pipeline, .. }) = member.store.first_entry(member.run).await? else { return Ok(false) };
    let head = pipeline.steps.iter().find(|step| step.name == member.rows.head);
    Ok(head.and_then(|head| head.for_each.as_ref()).is_some_and(|for_each| for_each.key.is_some()))
}

/// Checks that rows with the same number are equal in both steps. Without a `key`, rows are paired by their number.
async fn check_same_positions(now: &Member, before: &Member, blobs: &Blobs) -> Result<(), ResultsError> {
    let mut own_rows = DataReader::new(now.rows.data.clone(), blobs.clone());
    let mut other_rows = DataReader::new(before.rows.data.clone(), blobs.clone());
    let mut other = other_rows.next_line().await?;
    while let Some(own) = own_rows.next_line().await? {
        while other.as_ref().is_some_and(|other| other.number < own.number) {
            other = other_rows.next_line().await?;
        }
        let Some(other) = &other else { break };
        if other.number == own.number && !(own.key == other.key && is_same_json(own.row.get(), other.row.get())) {
            return Err(ResultsError::NoKey { step: now.step.clone(), number: own.number });
        }
    }
    Ok(())
}

fn is_same_json(one: &str, other: &str) -> bool {
    // Do not parse large rows, because a parsed row can take thirty times its size in memory.
    let parse = |json: &str| (json.len() <= ROW_BYTES_MAX).then(|| serde_json::from_str::<Value>(json).ok())?;
    one == other || parse(one).is_some_and(|one| Some(one) == parse(other))
}

async fn share_scored_row(now: &Member, before: &Member) -> Result<bool, ResultsError> {
    let is_scored = |row: &RowView| matches!(row.verdict, Some(Verdict::Passed | Verdict::Failed));
    let mut after = None;
    loop {
        let mut page = now.read(Rows::ByNumber(None), after.as_ref(), EXAMINED_MAX).await?;
        let Some(last) = page.last() else { return Ok(false) };
        after = Some(RowCursor::at_id(last.id));
        page.retain(is_scored);
        if twins(&page, before).await?.values().any(is_scored) {
            return Ok(true);
        }
    }
}
