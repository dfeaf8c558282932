//! Finds expired runs in the [index](crate::store::cleanup), and what only such runs refer to.
//!
//! Each query starts from the runs that it is about, and reaches other rows through scalar subqueries. A planner cannot
//! turn those into a join that reads a whole table. A target is asked for as a range and sorted by, so that no index but
//! the one by target has the right order. The parameters `$1` to `$4` are always the [`Expiry`].

use longshore_protocol::{RunId, SnapshotId};
use sqlx::query::QueryAs;
use sqlx::{Database, FromRow};

use super::super::{Db, list};
use super::SqlStore;
use crate::store::cleanup::{Age, Expired, ExpiredRun, Expiry, Reference, Target};
use crate::store::{StoreError, count, from_json, from_text, sql};

/// The condition that a run is recorded and not pinned.
macro_rules! is_deletable {
    ($run:literal) => {
        concat!(
            "(SELECT 1 FROM runs WHERE run = ",
            $run,
            " AND recorded = change) IS NOT NULL AND ",
            $run,
            " NOT IN (SELECT run FROM pins)"
        )
    };
}

/// The condition that the rule for sandboxes expires a row of `recorded_runs`.
macro_rules! is_old_sandbox {
    () => {
        concat!("sandbox AND ended_at_ms <= $1 AND NOT (run", in_list!("$2"), ")")
    };
}

/// The condition that a run counts towards the limit on the size, and that its row of `recorded_runs` meets a condition.
macro_rules! counts {
    ($run:literal, $condition:literal) => {
        concat!(
            "(SELECT 1 FROM recorded_runs WHERE run = ",
            $run,
            " AND NOT (",
            is_old_sandbox!(),
            ") AND ",
            $condition,
            ") IS NOT NULL AND ",
            is_deletable!($run)
        )
    };
}

/// One page of the deletable runs after the place `($5, $6)` that meet a condition.
macro_rules! expired_runs {
    ($bytes:expr, $condition:expr) => {
        concat!(
            "SELECT (SELECT summary FROM runs WHERE run = k.run), CAST(",
            $bytes,
            " AS BIGINT) FROM (SELECT run, ended_at_ms, bytes FROM recorded_runs r \
             WHERE (ended_at_ms, run) > ($5, $6) AND ",
            $condition,
            " AND ",
            is_deletable!("r.run"),
            " ORDER BY ended_at_ms, run LIMIT $7) k ORDER BY ended_at_ms, run"
        )
    };
}

/// The condition that a row of `recorded_runs` has expired, but not by the rule for sandboxes.
macro_rules! is_other {
    () => {
        concat!("ended_at_ms <= $3 AND (ended_at_ms, run) <= ($3, $4) AND NOT (", is_old_sandbox!(), ")")
    };
}

/// One page of references. The search for another reference begins with the last one, so it ends at once unless that is
/// the reference itself. A blob that a thousand deleted runs share is therefore not checked a thousand times.
macro_rules! references {
    ($condition:expr) => {
        concat!(
            "SELECT run, cache_key, target, snapshot, (SELECT 1 FROM run_references o WHERE o.target BETWEEN x.target AND x.target AND \
               ((o.run, o.cache_key) > (x.run, x.cache_key) OR ((SELECT 1 FROM runs WHERE run = o.run) IS NOT NULL \
                AND NOT ((SELECT 1 FROM recorded_runs WHERE run = o.run AND ((ended_at_ms, run) <= ($3, $4) OR ",
            is_old_sandbox!(),
            ")) IS NOT NULL AND ",
            is_deletable!("o.run"),
            "))) ORDER BY o.target DESC, o.run DESC, o.cache_key DESC LIMIT 1) IS NULL \
             FROM (SELECT run, cache_key, target, snapshot FROM run_references WHERE ",
            $condition,
            " ORDER BY run, cache_key, target LIMIT $5) x ORDER BY run, cache_key, target"
        )
    };
}

type ReferenceRow = (String, String, String, Option<String>, bool);

impl SqlStore {
    pub(super) async fn expired_runs(
        &self,
        expiry: &Expiry,
        which: Expired,
        after: Age,
        limit: u32,
    ) -> Result<Vec<ExpiredRun>, StoreError> {
        let query = match which {
            Expired::Sandboxes => expired_runs!("bytes", is_old_sandbox!()),
            Expired::Others => expired_runs!("bytes", is_other!()),
            Expired::OthersWithBlobs => expired_runs!(
                concat!(
                    "bytes + (SELECT COALESCE(SUM((SELECT bytes FROM referenced_blobs WHERE blob = x.target)), 0) \
                     FROM run_references x WHERE x.run = k.run AND x.snapshot IS NULL \
                     AND (SELECT 1 FROM run_references o WHERE o.target BETWEEN x.target AND x.target \
                       AND ((o.run = x.run AND o.cache_key > x.cache_key) OR ",
                    counts!("o.run", "(ended_at_ms, run) > (k.ended_at_ms, k.run)"),
                    ") ORDER BY o.target DESC, o.run DESC LIMIT 1) IS NULL)"
                ),
                is_other!()
            ),
        };
        let query = with_expiry(query, expiry).bind(sql(after.ended_at_ms)).bind(after.run.to_string());
        let rows: Vec<(String, i64)> = self.fetch_by_index(query.bind(i64::from(limit))).await?;
        let run = |(summary, bytes): &(String, i64)| {
            Ok(ExpiredRun { summary: from_json("a run", summary)?, bytes: count(*bytes) })
        };
        rows.iter().map(run).collect()
    }

    /// Takes the total, and subtracts the few runs that do not count and the blobs that only they refer to.
    pub(super) async fn counted_bytes(&self, expiry: &Expiry) -> Result<u64, StoreError> {
        let query = concat!(
            "WITH others AS (SELECT run FROM (SELECT run FROM deleted_runs UNION SELECT run FROM pins \
               UNION SELECT run FROM runs WHERE ",
            unrecorded!(),
            " UNION SELECT run FROM recorded_runs WHERE ",
            is_old_sandbox!(),
            ") u WHERE NOT (",
            counts!("u.run", "TRUE"),
            ")) SELECT CAST(bytes \
             - (SELECT COALESCE(SUM((SELECT bytes FROM recorded_runs WHERE run = others.run)), 0) FROM others) \
             - (SELECT COALESCE(SUM(CASE WHEN (SELECT 1 FROM run_references o WHERE o.target BETWEEN t.target AND t.target AND ",
            counts!("o.run", "TRUE"),
            "     ORDER BY o.target DESC, o.run DESC LIMIT 1) IS NULL THEN (SELECT bytes FROM referenced_blobs WHERE blob = t.target) END), 0) \
                FROM (SELECT DISTINCT target FROM others CROSS JOIN run_references x WHERE x.run = others.run) t) \
             AS BIGINT) FROM kept_bytes WHERE id = 1"
        );
        let rows: Vec<(i64,)> = self.fetch_by_index(with_expiry(query, expiry)).await?;
        Ok(rows.first().map_or(0, |(bytes,)| count(*bytes)))
    }

    pub(super) async fn deleted_runs(&self, after: Option<RunId>, limit: u32) -> Result<Vec<RunId>, StoreError> {
        let query = sqlx::query_as(
            "SELECT run FROM deleted_runs d WHERE run > $1 AND (SELECT 1 FROM runs WHERE run = d.run) IS NULL \
             ORDER BY run LIMIT $2",
        );
        let query = query.bind(after.map_or_default(|run| run.to_string())).bind(i64::from(limit));
        let rows: Vec<(String,)> = self.fetch_by_index(query).await?;
        rows.iter().map(|(run,)| from_text("a run's id", run)).collect()
    }

    pub(super) async fn references_of(
        &self,
        runs: &[RunId],
        expiry: &Expiry,
        after: Option<&Reference>,
        limit: u32,
    ) -> Result<Vec<Reference>, StoreError> {
        let mut rows: Vec<ReferenceRow> = Vec::new();
        // Continue within a run by a query of its own. With a list of runs, an index scan would begin at each run's
        // first reference, of which there may be a million.
        if let Some(after) = after {
            let query = with_expiry(references!("run = $6 AND (cache_key, target) > ($7, $8)"), expiry);
            let query = query.bind(i64::from(limit)).bind(after.run.to_string());
            rows = self.fetch_by_index(query.bind(&after.cache_key).bind(after.target.name())).await?;
        }
        let later: Vec<_> = runs.iter().filter(|run| after.is_none_or(|after| after.run < **run)).collect();
        if rows.is_empty() && !later.is_empty() {
            let query = with_expiry(references!(concat!("run", in_list!("$6"))), expiry).bind(i64::from(limit));
            rows = self.fetch_by_index(query.bind(list(later.iter().map(ToString::to_string)))).await?;
        }
        rows.into_iter().map(reference).collect()
    }
}

fn with_expiry<'q, T: for<'r> FromRow<'r, <Db as Database>::Row>>(
    query: &'static str,
    Expiry { up_to, sandboxes_up_to_ms, spared }: &Expiry,
) -> QueryAs<'q, Db, T, <Db as Database>::Arguments> {
    let query = sqlx::query_as(query).bind(sandboxes_up_to_ms.map_or(-1, sql));
    let query = query.bind(list(spared.iter().map(ToString::to_string)));
    query.bind(up_to.map_or(-1, |age| sql(age.ended_at_ms))).bind(up_to.map_or_default(|age| age.run.to_string()))
}

fn reference((run, cache_key, target, snapshot, is_last): ReferenceRow) -> Result<Reference, StoreError> {
    let target = match snapshot {
        Some(kept) => Target::Snapshot(SnapshotId(target), from_json("a snapshot", &kept)?),
        None => Target::Blob(from_text("a blob's name", &target)?),
    };
    Ok(Reference { run: from_text("a run's id", &run)?, cache_key, target, is_last })
}
