//! The queries of rows' results.

use longshore_core::view::RowView;
use longshore_pipeline::RowId;
use longshore_protocol::RunId;
use longshore_storage::store::results::{ResultQuery, RowCursor, RowState, Rows};

use super::Tables;

impl Tables {
    pub fn results(&self, run: RunId, query: ResultQuery<'_>) -> Vec<RowView> {
        let ResultQuery { step, rows, descending, after, limit } = query;
        let rank = |RowCursor { id, exec_ms, key }| match rows {
            Rows::ByNumber(_) => (String::new(), None, id),
            Rows::ByDuration(_) => (String::new(), exec_ms, id),
            Rows::ByKey(_) | Rows::WithKeys(..) => (key, None, RowId { number: 0, ..id }),
        };
        let is_wanted = |row: &&RowView| match rows {
            Rows::ByNumber(state) | Rows::ByDuration(state) => state.is_none_or(|it| it == RowState::of(row.verdict)),
            Rows::ByKey(prefix) => row.key.starts_with(prefix),
            Rows::WithKeys(keys, repeat) => keys.contains(&&*row.key) && repeat.is_none_or(|it| it == row.id.repeat),
        };
        let last = RowId { number: u64::MAX, repeat: u32::MAX };
        let of_step = self.results.range((run, step.clone(), RowId::default())..=(run, step.clone(), last));
        let mut found: Vec<_> = of_step.map(|(_, (stored, _))| &stored.view).filter(is_wanted).collect();
        found.sort_by_cached_key(|row| rank(RowCursor::at(row)));
        if descending {
            found.reverse();
        }
        if let Some(after) = after.cloned().map(rank) {
            found.retain(
                |row| if descending { rank(RowCursor::at(row)) < after } else { rank(RowCursor::at(row)) > after },
            );
        }
        found.into_iter().take(limit as usize).cloned().collect()
    }
}
