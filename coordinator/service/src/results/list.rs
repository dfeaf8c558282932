//! One page of a step's rows, filtered and in any order.

use longshore_core::view::RowView;
use longshore_storage::store::StoreError;
use longshore_storage::store::results::{ResultQuery, RowCursor, RowState, Rows};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Member;

/// No index has both key and verdict. So a page by both looks at so many rows, and may then be short.
const EXAMINED_MAX: u32 = 1000;

/// The order of a list of rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "RowOrder")]
pub enum Order {
    /// As in their source.
    #[default]
    Number,
    /// By the bytes of their keys.
    Key,
    /// By how long their command ran.
    Duration,
}

/// Which rows to list. The default is all, by number.
#[derive(Clone, Debug, Default)]
pub struct RowFilter {
    /// Those in this state.
    pub state: Option<RowState>,
    /// The repeats of the row with this key. They are listed by repeat.
    pub key: Option<String>,
    /// Without `key`: those whose key begins like this. They are listed by key.
    pub prefix: Option<String>,
    /// The order of the others.
    pub order: Order,
    /// Whether the order is reversed.
    pub descending: bool,
    /// Those after this place.
    pub after: Option<RowCursor>,
}

/// At most `limit` rows that have begun, and the place after which more may follow.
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

/// Keeps the first rows. Returns the place of the last one if there were more.
pub(super) fn cut(rows: &mut Vec<RowView>, limit: u32) -> Option<RowCursor> {
    let has_more = rows.len() > limit as usize;
    rows.truncate(limit as usize);
    rows.last().filter(|_| has_more).map(RowCursor::at)
}
