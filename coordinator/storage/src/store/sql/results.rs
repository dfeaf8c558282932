//! The queries that read the results of data rows.

use longshore_core::view::RowView;
use longshore_protocol::RunId;
use sqlx::QueryBuilder;
use strum::VariantArray as _;

use super::super::Db;
use super::SqlStore;
use crate::store::results::{ResultQuery, RowState, Rows};
use crate::store::{StoreError, from_json, sql};

impl SqlStore {
    pub(super) async fn results(&self, run: RunId, wanted: ResultQuery<'_>) -> Result<Vec<RowView>, StoreError> {
        if matches_nothing(&wanted) {
            return Ok(Vec::new());
        }
        let mut query = QueryBuilder::<Db>::new("");
        if let Rows::ByDuration(None) = wanted.rows {
            // To sort all rows by duration, read one page for each verdict and merge the pages. This is needed because
            // the index has the verdict before the duration, so that it also serves queries for one verdict.
            query.push("SELECT view FROM (");
            for (at, state) in RowState::VARIANTS.iter().enumerate() {
                query.push(if at == 0 { "" } else { " UNION ALL " }).push("SELECT * FROM (");
                let of_state = ResultQuery { rows: Rows::ByDuration(Some(*state)), ..wanted };
                select(&mut query, "view, exec_ms, number, repeat", run, &of_state);
                query.push(") AS page");
            }
            query.push(") AS pages");
            order_and_limit(&mut query, &wanted);
        } else {
            select(&mut query, "view", run, &wanted);
        }
        let views: Vec<String> = query.build_query_scalar().fetch_all(&self.readers).await?;
        views.iter().map(|view| from_json("a row", view)).collect()
    }
}

/// Whether the query cannot match any row. Such a query must not be sent, because Postgres rejects an empty list and
/// any text with a NUL.
fn matches_nothing(wanted: &ResultQuery<'_>) -> bool {
    let has_nul = |text: &str| text.contains('\0');
    has_nul(wanted.step.as_str())
        || wanted.after.is_some_and(|after| has_nul(&after.key))
        || match wanted.rows {
            Rows::ByNumber(_) | Rows::ByDuration(_) => false,
            Rows::ByKey(prefix) => has_nul(prefix),
            Rows::WithKeys(keys, _) => keys.iter().all(|key| has_nul(key)),
        }
}

fn select(query: &mut QueryBuilder<Db>, columns: &'static str, run: RunId, wanted: &ResultQuery<'_>) {
    query.push("SELECT ").push(columns).push(" FROM results WHERE run = ").push_bind(run.to_string());
    query.push(" AND step = ").push_bind(wanted.step.to_string());
    match wanted.rows {
        Rows::ByNumber(None) | Rows::ByDuration(None) | Rows::ByKey("") => {}
        Rows::ByNumber(Some(state)) | Rows::ByDuration(Some(state)) => {
            query.push(" AND verdict = ").push_bind(state.word());
        }
        Rows::ByKey(prefix) => {
            // SQLite uses only one bound to start an index scan. So if the cursor narrows the range more than the key
            // prefix does, leave out the bound for the prefix.
            let after = wanted.after.map(|after| after.key.as_str());
            let end = format!("{prefix}{}", char::MAX);
            if wanted.descending || after.is_none_or(|after| after < prefix) {
                query.push(" AND key >= ").push_bind(prefix.to_owned());
            }
            if !wanted.descending || after.is_none_or(|after| after > end.as_str()) {
                query.push(" AND key <= ").push_bind(end);
            }
        }
        Rows::WithKeys(keys, repeat) => {
            let mut list = query.push(" AND key IN (").separated(", ");
            for key in keys.iter().filter(|key| !key.contains('\0')) {
                list.push_bind((*key).to_owned());
            }
            query.push(")");
            if let Some(repeat) = repeat {
                query.push(" AND repeat = ").push_bind(i64::from(repeat));
            }
        }
    }
    if let Some(after) = wanted.after {
        // The expression `key || ''` keeps SQLite from using the index for the cursor. Otherwise SQLite would scan from
        // the cursor instead of looking up the keys.
        let columns = if let Rows::WithKeys(..) = wanted.rows { &["key || ''", "repeat"] } else { order(wanted.rows) };
        query.push(" AND (").push(columns.join(", ")).push(if wanted.descending { ") < (" } else { ") > (" });
        let mut values = query.separated(", ");
        match wanted.rows {
            Rows::ByNumber(_) => values.push_bind(sql(after.id.number)),
            Rows::ByDuration(_) => values.push_bind(after.exec_ms.map_or(-1, sql)).push_bind(sql(after.id.number)),
            Rows::ByKey(_) | Rows::WithKeys(..) => values.push_bind(after.key.clone()),
        };
        values.push_bind(i64::from(after.id.repeat)).push_unseparated(")");
    }
    order_and_limit(query, wanted);
}

fn order_and_limit(query: &mut QueryBuilder<Db>, wanted: &ResultQuery<'_>) {
    let direction = if wanted.descending { " DESC" } else { "" };
    query.push(" ORDER BY ").push(order(wanted.rows).join(&format!("{direction}, "))).push(direction);
    query.push(" LIMIT ").push_bind(i64::from(wanted.limit));
}

fn order(rows: Rows<'_>) -> &'static [&'static str] {
    match rows {
        Rows::ByNumber(_) => &["number", "repeat"],
        Rows::ByDuration(_) => &["exec_ms", "number", "repeat"],
        Rows::ByKey(_) | Rows::WithKeys(..) => &["key", "repeat"],
    }
}
