//! Lists one page of a step's data rows, with filtering and sorting.

use longshore_core::view::RowView;
use longshore_storage::store::StoreError;
use longshore_storage::store::results::{ResultQuery, RowCursor, RowState, Rows};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::member::Member;

/// The most rows that are examined for a page that filters by both key and verdict. No database index covers both, so
/// such a page can be shorter than requested.
const EXAMINED_MAX: u32 = 1000;

/// The order of a list of rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "RowOrder")]
pub enum Order {
    /// In the order in which the rows appear in the data set.
    #[default]
    Number,
    /// Sorted by the rows' keys, compared as bytes.
    Key,
    /// Sorted by how long each row's command ran.
    Duration,
}

/// Which rows to list. The default is all, by number.
#[derive(Clone, Debug, Default)]
pub struct RowFilter {
    /// Only rows in this state.
    pub state: Option<RowState>,
    /// Only the repeats of the row with this key, ordered by repeat number.
    pub key: Option<String>,
    /// Selects only rows whose key has this prefix, and sorts them by key. This filter is ignored if `key` is set.
    pub prefix: Option<String>,
    /// The order if neither `key` nor `prefix` is set.
    pub order: Order,
    /// Whether the order is reversed.
    pub descending: bool,
    /// Only rows after this cursor.
    pub after: Option<RowCursor>,
}

/// Returns at most `limit` rows that have started, and the cursor of the next page.
pub async fn list(
    member: &Member,
    filter: &RowFilter,
    limit: u32,
) -> Result<(Vec<RowView>, Option<RowCursor>), StoreError> {
    let keys: Vec<&str> = filter.key.as_deref().into_iter().collect();
    let rows = match (&filter.key, &filter.prefix, filter.order) {
        (Some(_), ..) => Rows::WithKeys(&keys, None),
        (None, Some(prefix), _) => Rows::ByKey(prefix),
        (None, None, Order::Key) => Rows::ByKey(""),
        (None, None, Order::Number) => Rows::ByNumber(filter.state),
        (None, None, Order::Duration) => Rows::ByDuration(filter.state),
    };
    let is_sifted = filter.state.is_some() && matches!(rows, Rows::ByKey(_) | Rows::WithKeys(..));
    let examined = if is_sifted { EXAMINED_MAX.max(limit) } else { limit };
    let descending = filter.descending;
    let after = filter.after.as_ref();
    let query = ResultQuery { step: &member.step, rows, descending, after, limit: examined + 1 };
    let mut found = member.store.results(member.run, query).await?;
    let mut next = cut(&mut found, examined);
    found.retain(|row| filter.state.is_none_or(|state| state == RowState::of(row.verdict)));
    next = cut(&mut found, limit).or(next);
    Ok((found, next))
}

/// Truncates `rows` to `limit`. If rows were dropped, returns the cursor of the last remaining row.
pub(super) fn cut(rows: &mut Vec<RowView>, limit: u32) -> Option<RowCursor> {
    let has_more = rows.len() > limit as usize;
    rows.truncate(limit as usize);
    rows.last().filter(|_| has_more).map(RowCursor::at)
}
