//! Compares the rows of two steps, usually the same step of two runs, by key and repeat.
//!
//! A row that changed has failed in one of the two steps. So only each step's failed rows are scanned, and each of them
//! is looked up in the other step.

use std::collections::BTreeMap;
use std::str::FromStr;

use longshore_core::view::{RowView, Verdict};
use longshore_pipeline::RowId;
use longshore_storage::store::StoreError;
use longshore_storage::store::results::{RowCursor, RowState, Rows};
use longshore_wire::results::record::Record;
use longshore_wire::results::{Change, ChangeList, ChangedRow};

use super::list::cut;
use super::member::Member;

/// The maximum number of failed rows per run that are examined for one page of changes. Without this limit, a
/// comparison that finds no changes would scan all failed rows at once.
pub(super) const EXAMINED_MAX: u32 = 500;

/// A position in a list of changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{change}.{}.{}", after.number, after.repeat)]
pub struct ChangeCursor {
    /// The kind of change that is being listed.
    pub change: Change,
    /// The last failed row that was examined. The next page starts after it.
    pub after: RowId,
}

impl ChangeCursor {
    /// The cursor at the start of the changes of this kind.
    pub fn first(change: Change) -> Self {
        Self { change, after: RowId::default() }
    }
}

impl FromStr for ChangeCursor {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let read = || {
            let mut parts = text.splitn(3, '.');
            let change = parts.next()?.parse().ok()?;
            let after = RowId { number: parts.next()?.parse().ok()?, repeat: parts.next()?.parse().ok()? };
            Some(Self { change, after })
        };
        read().ok_or_else(|| "`cursor` is not the `next_cursor` of a list of changes".to_owned())
    }
}

/// Returns at most `limit` changes, starting at the cursor `from`.
pub async fn changes(now: &Member, before: &Member, from: ChangeCursor, limit: u32) -> Result<ChangeList, StoreError> {
    let mut list = ChangeList::default();
    let mut next = add_changes(now, before, from, limit, &mut list).await?;
    if next.is_none() && from.change == Change::NewlyFails {
        next = add_changes(now, before, ChangeCursor::first(Change::NewlyPasses), limit, &mut list).await?;
    }
    Ok(ChangeList { next_cursor: next.map(|next| next.to_string()), ..list })
}

/// Like [`changes`], but returns only the kind of change that the cursor points to.
pub async fn changes_of_one_kind(
    now: &Member,
    before: &Member,
    from: ChangeCursor,
    limit: u32,
) -> Result<ChangeList, StoreError> {
    let mut list = ChangeList::default();
    let next = add_changes(now, before, from, limit, &mut list).await?;
    Ok(ChangeList { next_cursor: next.map(|next| next.to_string()), ..list })
}

/// Appends either the newly failing or the newly passing rows to `list`, as the cursor specifies. Returns the cursor
/// for the next page, or `None` if there are no more rows to examine.
async fn add_changes(
    now: &Member,
    before: &Member,
    ChangeCursor { change, mut after }: ChangeCursor,
    limit: u32,
    list: &mut ChangeList,
) -> Result<Option<ChangeCursor>, StoreError> {
    let (failing, other) = if change == Change::NewlyFails { (now, before) } else { (before, now) };
    let failed = Rows::ByNumber(Some(RowState::Failed));
    let mut failures = failing.read(failed, Some(&RowCursor::at_id(after)), EXAMINED_MAX + 1).await?;
    let has_more = cut(&mut failures, EXAMINED_MAX).is_some();
    let mut twins = twins(&failures, other).await?;
    for failure in failures {
        let id = failure.id;
        match twins.remove(&(failure.key.clone(), id.repeat)) {
            Some(twin) if twin.verdict == Some(Verdict::Passed) => {
                if list.changes.len() >= limit as usize {
                    return Ok(Some(ChangeCursor { change, after }));
                }
                let (now, before) = if change == Change::NewlyFails { (failure, twin) } else { (twin, failure) };
                list.changes.push(ChangedRow { change, now: Record::of(now), before: Record::of(before) });
            }
            Some(twin) if twin.verdict == Some(Verdict::Failed) => {
                list.still_fail += u64::from(change == Change::NewlyFails);
            }
            _ => list.not_compared += 1,
        }
        after = id;
    }
    Ok(has_more.then_some(ChangeCursor { change, after }))
}

/// Looks up the rows of `other` that have the same key and repeat as `rows`.
pub(super) async fn twins(rows: &[RowView], other: &Member) -> Result<BTreeMap<(String, u32), RowView>, StoreError> {
    let mut by_repeat: BTreeMap<u32, Vec<&str>> = BTreeMap::new();
    for row in rows {
        by_repeat.entry(row.id.repeat).or_default().push(&row.key);
    }
    let mut twins = BTreeMap::new();
    for (repeat, keys) in by_repeat {
        let found = other.read(Rows::WithKeys(&keys, Some(repeat)), None, EXAMINED_MAX).await?;
        twins.extend(found.into_iter().map(|twin| ((twin.key.clone(), repeat), twin)));
    }
    Ok(twins)
}
