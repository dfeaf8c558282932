//! What the page of one row has besides a log: its fields, its answer, and the way to the neighbouring failures.

use longshore_core::view::RowView;
use longshore_http::ApiError;
use longshore_pipeline::{NonFinite, RowId, json_items, json_members};
use longshore_protocol::StepName;
use longshore_service::results::{self, Member, RowFilter};
use longshore_service::runs::find::FoundRun;
use longshore_storage::store::results::{RowCursor, RowState};
use serde_json::{Value, json};

use crate::answer::Answers;
use crate::comparison::baseline;
use crate::frame::Frame;
use crate::status::Status;
use crate::table::shortened;

/// A row can have many megabytes, which only the downloads have in full.
const FIELDS_MAX: usize = 200;
const FIELD_CHARS_MAX: usize = 20_000;

/// `None` if the name is not that of a row.
pub(crate) async fn find(found: &FoundRun, name: &StepName) -> Result<Option<(Member, RowView)>, ApiError> {
    let Some((of, id)) = RowId::of_name(name.as_str()) else { return Ok(None) };
    let run = found.summary.run;
    let member = found.store.step(run, &of).await?.and_then(|view| Member::of(&found.store, run, &view));
    let Some(member) = member else { return Ok(None) };
    Ok(member.row(id).await?.map(|row| (member, row)))
}

pub(crate) async fn describe(
    frame: &Frame<'_>,
    member: &Member,
    row: &RowView,
    against: &str,
) -> Result<Value, ApiError> {
    let whole = member.fields_of(row, &frame.service.blobs).await.ok().flatten();
    let whole = whole.unwrap_or_else(|| json!(row.fields).to_string());
    let fields: Vec<_> = json_members(&whole)
        .take(FIELDS_MAX)
        .map(|(name, json)| (name, shortened(&readable(json), FIELD_CHARS_MAX)))
        .collect();
    let answer = Answers::of(frame.service, member).await?.read(row).await?;
    let mut before = None;
    if let Some((other, _)) = baseline(frame, member, against).await?
        && let Some(twin) = other.twin(row).await?
    {
        before = Some(Answers::of(frame.service, &other).await?.read(&twin).await?);
    }
    let mut failures = Vec::new();
    for descending in [true, false] {
        let filter = RowFilter {
            state: Some(RowState::Failed),
            descending,
            after: Some(RowCursor::at_id(row.id)),
            ..RowFilter::default()
        };
        failures.push(results::list(member, &filter, 1).await?.0.pop().map(|it| it.view.step));
    }
    Ok(json!({
        "of": row.of, "key": row.key, "repeat": row.id.repeat, "status": Status::of_row(row), "fields": fields,
        "answer": answer, "before": before, "against": against, "failures": failures,
    }))
}

/// A field as text. The items of a list, such as the messages of a chat, get a paragraph each. Numbers are not parsed,
/// which would round them.
fn readable(json: &str) -> String {
    let text = |json: &str| {
        let json = NonFinite::restore(json);
        serde_json::from_str(&json).unwrap_or_else(|_| json.into_owned())
    };
    let lines = |json: &str| {
        let members: Vec<_> =
            json_members(json).take(FIELD_CHARS_MAX).map(|(name, json)| format!("{name}: {}", text(json))).collect();
        if members.is_empty() { text(json) } else { members.join("\n") }
    };
    match json.strip_prefix('[') {
        Some(rest) if rest.trim_start().starts_with('{') => {
            json_items(json).take(FIELD_CHARS_MAX).map(lines).collect::<Vec<_>>().join("\n\n")
        }
        None if json.starts_with('{') => lines(json),
        _ => text(json),
    }
}
