//! Lists runs, newest first.
//!
//! A list walks one index that has the list's order, and checks each run against the whole filter in a scalar subquery.
//! This module chooses the index. A planner cannot: it does not know that a label was common last year and is rare now.

use longshore_core::view::RunSummary;
use longshore_wire::repositories::labels::RUNNER;
use longshore_wire::runs::SANDBOX_LABEL;
use sqlx::{QueryBuilder, Row as _};

use super::super::Db;
use super::{LONG_HISTORY, SqlStore};
use crate::store::runs::{Cursor, RunFilter, RunPhase};
use crate::store::{StoreError, count, from_json, from_text, sql};

/// How far each index is read to find the one with the fewest runs.
const PROBED: u32 = 500;

/// How many runs a search checks at a time. Every search for a rare text pays for one such window.
const WINDOW: usize = 250;

/// A search walks on while a window has this many matches. A rarer text is looked up in the index of texts.
const MATCHES_MIN: usize = 2;

/// An index that has runs in the order of the list.
#[derive(Clone, Copy)]
enum Index<'a> {
    Time,
    /// The runs that have this value in this column.
    Column(&'static str, &'a str),
    Label(&'a str),
}

/// What a list asks for, and what the store's format offers. The files of local runs are never migrated.
#[derive(Clone, Copy)]
struct Listing<'a> {
    filter: &'a RunFilter,
    has_names: bool,
    has_sandbox_column: bool,
}

impl SqlStore {
    /// If the filter has no name, state or label, this also works on files before format 4.
    pub(super) async fn list_runs(&self, filter: &RunFilter, limit: u32) -> Result<Vec<RunSummary>, StoreError> {
        let RunFilter { tenant, name, search, labels, sandboxes, .. } = filter;
        if [tenant, name, search].into_iter().flatten().chain(labels).any(|text| text.contains('\0')) {
            return Ok(Vec::new()); // Postgres rejects text that contains a NUL
        }
        let has_names = search.is_none() || self.has_migration("service").await?;
        let has_sandbox_column = sandboxes.is_none() || self.has_migration("sandbox runs").await?;
        let listing = Listing { filter, has_names, has_sandbox_column };
        let indexes = listing.indexes();
        let needs_indexes = search.is_some() || !matches!(indexes[..], [Index::Time]);
        let has_indexes = needs_indexes && self.has_migration(LONG_HISTORY).await?;
        let index = if has_indexes { self.sparsest(listing, &indexes).await? } else { Index::Time };
        if let Some(text) = search.as_ref().filter(|_| has_indexes) {
            return self.search(listing, index, text, limit as usize).await;
        }
        let mut query = QueryBuilder::new("SELECT (SELECT summary FROM runs WHERE run = d.run)");
        listing.push_index(&mut query, index, filter.before);
        listing.push_check(query.push(" AND "), "1").push(" IS NOT NULL");
        push_order(&mut query, index).push_bind(i64::from(limit));
        self.summaries(query).await
    }

    /// Returns the index whose next runs reach furthest into the past, and which therefore has the fewest to check.
    async fn sparsest<'a>(&self, listing: Listing<'_>, indexes: &[Index<'a>]) -> Result<Index<'a>, StoreError> {
        if let [only] = indexes {
            return Ok(*only);
        }
        let mut query = QueryBuilder::<Db>::new("SELECT ");
        for (place, index) in indexes.iter().enumerate() {
            query.push(if place == 0 { "(" } else { ", (" }).push("SELECT submitted_at_ms");
            listing.push_index(&mut query, *index, listing.filter.before);
            push_order(&mut query, *index).push(format!("1 OFFSET {PROBED})"));
        }
        let row = query.build().persistent(false).fetch_one(&self.readers).await?;
        let reached: Vec<Option<i64>> = (0..indexes.len()).map(|place| row.try_get(place)).collect::<Result<_, _>>()?;
        Ok(indexes.iter().zip(reached).min_by_key(|(_, at_ms)| *at_ms).map_or(Index::Time, |(index, _)| *index))
    }

    /// Finds a common text by walking the list, and a rare one through the index of texts. That index has no order, so
    /// it returns all matches.
    async fn search(
        &self,
        listing: Listing<'_>,
        index: Index<'_>,
        text: &str,
        limit: usize,
    ) -> Result<Vec<RunSummary>, StoreError> {
        let mut found = Vec::new();
        let mut before = listing.filter.before;
        loop {
            let mut query = QueryBuilder::new("SELECT submitted_at_ms, run, ");
            listing.push_check(&mut query, "summary");
            listing.push_index(&mut query, index, before);
            push_order(&mut query, index).push(WINDOW);
            let window: Vec<(i64, String, Option<String>)> =
                query.build_query_as().persistent(false).fetch_all(&self.readers).await?;
            let matches: Vec<_> = window.iter().filter_map(|(.., summary)| summary.as_ref()).collect();
            for summary in matches.iter().take(limit - found.len()) {
                found.push(from_json("a run", summary)?);
            }
            let Some((at_ms, run, _)) = window.get(WINDOW - 1).filter(|_| found.len() < limit) else {
                return Ok(found);
            };
            let last = Cursor { submitted_at_ms: count(*at_ms), run: from_text("a run's id", run)? };
            if matches.len() < MATCHES_MIN {
                found.extend(self.summaries(listing.by_text(text, last, limit - found.len())).await?);
                return Ok(found);
            }
            before = Some(last);
        }
    }

    /// The statement is not kept, so that it is planned for its values.
    async fn summaries(&self, mut query: QueryBuilder<Db>) -> Result<Vec<RunSummary>, StoreError> {
        let rows: Vec<(String,)> = query.build_query_as().persistent(false).fetch_all(&self.readers).await?;
        rows.iter().map(|(summary,)| from_json("a run", summary)).collect()
    }
}

impl<'a> Listing<'a> {
    /// The indexes that have all runs which match the filter. There is at least one.
    fn indexes(self) -> Vec<Index<'a>> {
        let RunFilter { tenant, other_tenants, name, state, labels, sandboxes, .. } = self.filter;
        let tenant = tenant.as_deref().filter(|_| other_tenants.is_empty());
        let columns = [("tenant", tenant), ("name", name.as_deref()), ("state", state.map(RunPhase::word))];
        let columns = columns.into_iter().filter_map(|(column, value)| Some(Index::Column(column, value?)));
        let mut indexes: Vec<_> = columns.collect();
        let is_time_useful = match sandboxes {
            None => indexes.is_empty() && labels.is_empty(),
            Some(false) => indexes.is_empty(),
            Some(true) => true,
        };
        indexes.extend(is_time_useful.then_some(Index::Time));
        indexes.extend(labels.iter().map(|label| Index::Label(label)));
        indexes
    }

    /// Adds `FROM` and `WHERE` for the entries `d` of an index that come after a cursor.
    fn push_index(self, query: &mut QueryBuilder<Db>, index: Index<'_>, before: Option<Cursor>) {
        let at_ms = before.map_or(i64::MAX, |before| sql(before.submitted_at_ms));
        let run = before.map_or_default(|before| before.run.to_string());
        query.push(if matches!(index, Index::Label(_)) { " FROM labels d WHERE " } else { " FROM runs d WHERE " });
        // Ask for a range of one value, and sort by that value too. For an equality, a planner may prefer the index by
        // time, and then reads all runs that are newer than the matches.
        if let Some((column, value)) = index.key() {
            query.push(format!("{column} >= ")).push_bind(value.to_owned());
            query.push(format!(" AND ({column}, submitted_at_ms, run) <= (")).push_bind(value.to_owned()).push(", ");
        } else {
            query.push("(submitted_at_ms, run) <= (");
        }
        query.push_bind(at_ms).push(", ").push_bind(run.clone()).push(")");
        query.push(" AND (submitted_at_ms, run) <> (").push_bind(at_ms).push(", ").push_bind(run).push(")");
        // These conditions select a partial index.
        query.push(match (index, self.filter.sandboxes.filter(|_| self.has_sandbox_column)) {
            (Index::Time | Index::Column(..), Some(false)) => " AND NOT sandbox",
            (Index::Time, Some(true)) => " AND sandbox",
            (Index::Label(_), _) | (Index::Column(..), Some(true)) | (_, None) => "",
        });
    }

    /// The query for the runs that contain a text. Runs that are not recorded are not in the index of texts.
    fn by_text(self, text: &str, before: Cursor, limit: usize) -> QueryBuilder<Db> {
        let mut query = QueryBuilder::new(concat!(
            "SELECT (SELECT summary FROM runs WHERE run = d.run) FROM (SELECT submitted_at_ms, run FROM runs WHERE ",
            unrecorded!()
        ));
        for (is_sandbox, condition) in [(false, "NOT sandbox"), (true, "sandbox")] {
            if self.filter.sandboxes.is_none_or(|wanted| wanted == is_sandbox) {
                query.push(format!(
                    " UNION SELECT submitted_at_ms, run FROM recorded_runs WHERE {condition} AND search"
                ));
                push_like(&mut query, "", text);
            }
        }
        query.push(" ORDER BY 1 DESC, 2 DESC) d WHERE (submitted_at_ms, run) < (");
        query.push_bind(sql(before.submitted_at_ms)).push(", ").push_bind(before.run.to_string()).push(") AND ");
        self.push_check(&mut query, "1").push(" IS NOT NULL");
        push_order(&mut query, Index::Time).push_bind(sql(limit as u64));
        query
    }

    /// Adds a subquery that gives a column of the run `d.run` if the run matches the filter, and otherwise NULL.
    fn push_check<'q>(self, query: &'q mut QueryBuilder<Db>, column: &str) -> &'q mut QueryBuilder<Db> {
        const LABEL: &str = "EXISTS (SELECT 1 FROM labels WHERE labels.run = runs.run AND ";
        let RunFilter { tenant, other_tenants, name, search, state, labels, without, sandboxes, before: _ } =
            self.filter;
        query.push(format!("(SELECT {column} FROM runs WHERE run = d.run"));
        // The conditions end with `IS TRUE`, so that they cannot lead a planner to another index than that of the id.
        query.push(" AND (TRUE");
        if let Some(tenant) = tenant {
            let mut tenants = query.push(" AND tenant IN (").separated(", ");
            for tenant in other_tenants.iter().chain([tenant]) {
                tenants.push_bind(tenant.clone());
            }
            query.push(")");
        }
        if let Some(name) = name {
            query.push(" AND name = ").push_bind(name.clone());
        }
        if let Some(state) = state {
            query.push(" AND state = ").push_bind(state.word());
        }
        let has = |key: &str| format!("{LABEL}label LIKE '{key}=%')");
        if let Some(wanted) = sandboxes {
            query.push(if *wanted { " AND " } else { " AND NOT " });
            if self.has_sandbox_column {
                query.push("sandbox");
            } else {
                query.push(format!("({} AND NOT {})", has(SANDBOX_LABEL), has(RUNNER)));
            }
        }
        for label in labels {
            query.push(format!(" AND {LABEL}label = ")).push_bind(label.clone()).push(")");
        }
        if let Some(key) = without {
            query.push(format!(" AND NOT {}", has(key)));
        }
        if let Some(text) = search {
            push_like(query.push(" AND (run"), "", text);
            // Before format 4, only the ids can be searched.
            if self.has_names {
                push_like(query.push(" OR lower(name)"), "", text);
                query.push(format!(" OR {LABEL}(FALSE"));
                for key in RunFilter::SEARCHED_LABELS {
                    push_like(query.push(" OR lower(label)"), &format!("{key}="), text);
                }
                query.push("))");
            }
            query.push(")");
        }
        query.push(") IS TRUE)")
    }
}

impl<'a> Index<'a> {
    /// The index's first column with its value, unless that column is the time.
    fn key(self) -> Option<(&'static str, &'a str)> {
        match self {
            Self::Time => None,
            Self::Column(column, value) => Some((column, value)),
            Self::Label(label) => Some(("label", label)),
        }
    }
}

/// Adds `ORDER BY` and the word `LIMIT`.
fn push_order<'q>(query: &'q mut QueryBuilder<Db>, index: Index<'_>) -> &'q mut QueryBuilder<Db> {
    let key = index.key().map_or_default(|(column, _)| format!("{column} DESC, "));
    query.push(format!(" ORDER BY {key}submitted_at_ms DESC, run DESC LIMIT "))
}

/// Adds the condition that a text in lower case begins with `start`, and contains `part` after that.
fn push_like(query: &mut QueryBuilder<Db>, start: &str, part: &str) {
    let part = part.to_ascii_lowercase().replace('!', "!!").replace('%', "!%").replace('_', "!_");
    query.push(" LIKE ").push_bind(format!("{start}%{part}%")).push(" ESCAPE '!'");
}
