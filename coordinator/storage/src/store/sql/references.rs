//! Writes the [index](crate::store::cleanup) of the blobs and snapshots that runs refer to, and looks things up in it.

use std::collections::{BTreeMap, BTreeSet};

use longshore_core::journal::{Entry, Millis};
use longshore_protocol::{BlobHash, RunId, SnapshotId};
use longshore_wire::retention::KeptSnapshot;
use longshore_wire::runs::is_sandbox;

use super::super::{insert, list};
use super::{Connection, SqlStore};
use crate::store::cleanup::{Age, CleanupChange, NewReference, RELEASED_AT_ONCE, Target, UnrecordedRun};
use crate::store::runs::RunFilter;
use crate::store::value::row;
use crate::store::{Journals, StoreError, count, from_json, from_text, sql, to_json};

/// This is more than the name of an image may have, and less than an entry of a Postgres index.
const NAME_BYTES_MAX: usize = 1000;

pub(super) async fn write(change: &CleanupChange, to: &mut Connection) -> Result<(), StoreError> {
    match change {
        CleanupChange::References(references) => add(references, to).await,
        CleanupChange::Recorded(runs) => record(runs, to).await,
        CleanupChange::Measured(blobs) => measure(blobs, to).await,
        CleanupChange::Released(runs) => release(runs, to).await,
        CleanupChange::QueuesDeleted(workers, lost_by_ms) => {
            let query = sqlx::query(concat!(
                "UPDATE known_workers SET has_queues = FALSE WHERE lost_at_ms + 0 <= $2 AND worker",
                in_list!("$1")
            ));
            query.bind(list(workers.iter().map(ToString::to_string))).bind(sql(*lost_by_ms)).execute(to).await?;
            Ok(())
        }
    }
}

async fn add(references: &[NewReference], to: &mut Connection) -> Result<(), StoreError> {
    let references = references.iter().filter(|new| can_be_indexed(new.target.name()));
    // One statement cannot write a row twice. The last description of a snapshot counts.
    let distinct: BTreeMap<_, _> = references.map(|new| ((new.run, new.target.name()), new)).collect();
    let rows = distinct.into_values().map(|NewReference { run, tenant, submitted_at_ms, target }| {
        let snapshot = if let Target::Snapshot(_, kept) = target { Some(to_json(kept)) } else { None };
        let tenant = snapshot.is_some().then(|| tenant.clone());
        let submitted_at_ms = snapshot.is_some().then(|| sql(*submitted_at_ms));
        row![run.to_string(), "", target.name(), snapshot, tenant, submitted_at_ms]
    });
    let head = "INSERT INTO run_references (run, cache_key, target, snapshot, tenant, submitted_at_ms)";
    let tail = "ON CONFLICT (run, cache_key, target) DO UPDATE SET snapshot = excluded.snapshot \
                WHERE run_references.snapshot <> excluded.snapshot";
    insert(to, head, tail, rows.collect()).await
}

/// Whether Postgres accepts a name in an index. A worker may report any text as a snapshot's name, and a refusal would
/// fail the writer's transaction. No Docker Engine can have a snapshot with such a name, so none is left behind.
fn can_be_indexed(name: &str) -> bool {
    name.len() <= NAME_BYTES_MAX && !name.contains('\0')
}

async fn record(runs: &[(UnrecordedRun, u64)], to: &mut Connection) -> Result<(), StoreError> {
    let ids = || list(runs.iter().map(|(run, _)| run.summary.run.to_string()));
    let total = sqlx::query(concat!(
        "UPDATE kept_bytes SET bytes = bytes + $2 - (SELECT COALESCE(SUM(bytes), 0) FROM recorded_runs WHERE run",
        in_list!("$1"),
        ") WHERE id = 1"
    ));
    total.bind(ids()).bind(sql(runs.iter().map(|(_, bytes)| bytes).sum())).execute(&mut *to).await?;
    let rows = runs.iter().map(|(UnrecordedRun { summary, change }, bytes)| {
        let ended_at_ms = Age::of(summary).ended_at_ms;
        let search = RunFilter::searched_texts(summary).collect::<Vec<_>>().join("\n").replace('\0', "");
        row![
            summary.run.to_string(),
            summary.submitted_at_ms,
            ended_at_ms,
            *change,
            is_sandbox(summary),
            *bytes,
            search
        ]
    });
    let head = "INSERT INTO recorded_runs (run, submitted_at_ms, ended_at_ms, change, sandbox, bytes, search)";
    let tail = "ON CONFLICT (run) DO UPDATE SET submitted_at_ms = excluded.submitted_at_ms, \
                ended_at_ms = excluded.ended_at_ms, change = excluded.change, sandbox = excluded.sandbox, \
                bytes = excluded.bytes, search = excluded.search";
    insert(to, head, tail, rows.collect()).await?;
    let mark = sqlx::query(concat!(
        "UPDATE runs SET recorded = (SELECT change FROM recorded_runs WHERE run = runs.run) WHERE run",
        in_list!("$1")
    ));
    if mark.bind(ids()).execute(&mut *to).await?.rows_affected() < runs.len() as u64 {
        // Another leader has deleted a run since it was read. Its references must not stay for ever.
        let gone = sqlx::query(concat!(
            "INSERT INTO deleted_runs (run) SELECT r.value FROM ",
            table_of_list!("$1"),
            " r WHERE (SELECT 1 FROM runs WHERE run = r.value) IS NULL ON CONFLICT DO NOTHING"
        ));
        gone.bind(ids()).execute(to).await?;
    }
    Ok(())
}

async fn measure(blobs: &[(BlobHash, u64)], to: &mut Connection) -> Result<(), StoreError> {
    let query =
        sqlx::query_scalar(concat!("SELECT blob FROM referenced_blobs WHERE bytes IS NULL AND blob", in_list!("$1")));
    let query = query.bind(list(blobs.iter().map(|(hash, _)| hash.to_string())));
    let unmeasured: BTreeSet<String> = query.fetch_all(&mut *to).await?.into_iter().collect();
    let new = || blobs.iter().filter(|(hash, _)| unmeasured.contains(hash.as_str()));
    let rows = new().map(|(hash, bytes)| row![hash.as_str(), *bytes]).collect();
    let tail = "ON CONFLICT (blob) DO UPDATE SET bytes = excluded.bytes";
    insert(to, "INSERT INTO referenced_blobs (blob, bytes)", tail, rows).await?;
    add_to_total(sql(new().map(|(_, bytes)| bytes).sum()), to).await
}

async fn release(runs: &[RunId], to: &mut Connection) -> Result<(), StoreError> {
    // A client may have submitted a new run with the id of a deleted one. That run keeps the references.
    let gone = sqlx::query_scalar(concat!(
        "SELECT r.value FROM ",
        table_of_list!("$1"),
        " r WHERE (SELECT 1 FROM runs WHERE run = r.value) IS NULL"
    ));
    let runs: Vec<String> = gone.bind(list(runs.iter().map(ToString::to_string))).fetch_all(&mut *to).await?;
    let references = sqlx::query_scalar(concat!(
        "DELETE FROM run_references WHERE (run, cache_key, target) IN \
         (SELECT run, cache_key, target FROM run_references WHERE run",
        in_list!("$1"),
        " LIMIT $2) RETURNING target"
    ));
    let references = references.bind(list(runs.clone())).bind(i64::from(RELEASED_AT_ONCE));
    let targets: Vec<String> = references.fetch_all(&mut *to).await?;
    let is_complete = targets.len() < RELEASED_AT_ONCE as usize;
    let blobs = sqlx::query_scalar(concat!(
        "DELETE FROM referenced_blobs WHERE (SELECT 1 FROM run_references \
         WHERE target BETWEEN blob AND blob ORDER BY target DESC, run DESC LIMIT 1) IS NULL AND blob",
        in_list!("$1"),
        " RETURNING COALESCE(bytes, 0)"
    ));
    let mut sizes: Vec<i64> = blobs.bind(list(BTreeSet::from_iter(targets))).fetch_all(&mut *to).await?;
    if is_complete {
        let records = concat!("DELETE FROM recorded_runs WHERE run", in_list!("$1"), " RETURNING bytes");
        sizes.extend(sqlx::query_scalar::<_, i64>(records).bind(list(runs.clone())).fetch_all(&mut *to).await?);
        let deleted = sqlx::query(concat!("DELETE FROM deleted_runs WHERE run", in_list!("$1")));
        deleted.bind(list(runs)).execute(&mut *to).await?;
    }
    add_to_total(-sizes.into_iter().sum::<i64>(), to).await
}

async fn add_to_total(bytes: i64, to: &mut Connection) -> Result<(), StoreError> {
    sqlx::query("UPDATE kept_bytes SET bytes = bytes + $1 WHERE id = 1").bind(bytes).execute(to).await?;
    Ok(())
}

/// The newest reference to each snapshot in `$1` by a run that exists and meets the condition.
macro_rules! newest_keepers {
    ($condition:literal) => {
        concat!(
            "SELECT x.target, x.submitted_at_ms, x.snapshot FROM ",
            table_of_list!("$1"),
            " s CROSS JOIN run_references x WHERE x.target = s.value AND x.cache_key = '' AND x.run = \
             (SELECT run FROM run_references o WHERE target = s.value AND snapshot IS NOT NULL AND ",
            $condition,
            " AND (SELECT 1 FROM runs WHERE run = o.run) IS NOT NULL ORDER BY submitted_at_ms DESC LIMIT 1)"
        )
    };
}

impl SqlStore {
    pub(super) async fn unrecorded_runs(
        &self,
        only_done: bool,
        after: Option<RunId>,
        limit: u32,
    ) -> Result<Vec<UnrecordedRun>, StoreError> {
        let query = if only_done {
            concat!(
                "SELECT summary, change FROM runs WHERE ",
                unrecorded!(),
                " AND done AND run > $1 ORDER BY run LIMIT $2"
            )
        } else {
            concat!("SELECT summary, change FROM runs WHERE ", unrecorded!(), " AND run > $1 ORDER BY run LIMIT $2")
        };
        let query = sqlx::query_as(query).bind(after.map_or_default(|run| run.to_string())).bind(i64::from(limit));
        let rows: Vec<(String, i64)> = self.fetch_by_index(query).await?;
        let run = |(summary, change): &(String, i64)| {
            Ok(UnrecordedRun { summary: from_json("a run", summary)?, change: count(*change) })
        };
        rows.iter().map(run).collect()
    }

    pub(super) async fn journals(&self, runs: &[RunId]) -> Result<Journals, StoreError> {
        let query =
            sqlx::query_as(concat!("SELECT run, entry FROM journal WHERE run", in_list!("$1"), " ORDER BY run, seq"));
        let rows: Vec<(String, String)> =
            self.fetch_by_index(query.bind(list(runs.iter().map(ToString::to_string)))).await?;
        let journal = |rows: &[(String, String)]| {
            let entries = rows.iter().map(|(_, entry)| from_json::<Entry>("a journal entry", entry));
            Ok((from_text("a run's id", &rows[0].0)?, entries.collect()))
        };
        rows.chunk_by(|one, next| one.0 == next.0).map(journal).collect()
    }

    pub(super) async fn unmeasured_blobs(&self, limit: u32) -> Result<Vec<BlobHash>, StoreError> {
        let query = sqlx::query_as("SELECT blob FROM referenced_blobs WHERE bytes IS NULL LIMIT $1");
        let rows: Vec<(String,)> = self.fetch_by_index(query.bind(i64::from(limit))).await?;
        rows.iter().map(|(blob,)| from_text("a blob's name", blob)).collect()
    }

    pub(super) async fn referenced_blobs(&self, blobs: &[BlobHash]) -> Result<BTreeSet<BlobHash>, StoreError> {
        let query = sqlx::query_as(concat!("SELECT blob FROM referenced_blobs WHERE blob", in_list!("$1")));
        let rows: Vec<(String,)> = self.fetch_by_index(query.bind(list(blobs.iter().map(ToString::to_string)))).await?;
        rows.iter().map(|(blob,)| from_text("a blob's name", blob)).collect()
    }

    pub(super) async fn keepers(
        &self,
        snapshots: &[SnapshotId],
        tenant: Option<&str>,
    ) -> Result<BTreeMap<SnapshotId, (Millis, KeptSnapshot)>, StoreError> {
        let names = list(snapshots.iter().map(ToString::to_string).filter(|name| can_be_indexed(name)));
        let query = match tenant {
            Some(tenant) => sqlx::query_as(newest_keepers!("tenant = $2")).bind(names).bind(tenant),
            None => sqlx::query_as(newest_keepers!("TRUE")).bind(names),
        };
        let rows: Vec<(String, i64, String)> = self.fetch_by_index(query).await?;
        let keeper = |(id, submitted_at_ms, kept): (String, i64, String)| {
            Ok((SnapshotId(id), (count(submitted_at_ms), from_json("a snapshot", &kept)?)))
        };
        rows.into_iter().map(keeper).collect()
    }
}
