//! An index of which run refers to which blobs and snapshots, for local runs and for a fleet's unrecorded runs. Each of
//! a million rows may have references, so the index is on disk and is read a page at a time.
//!
//! The index is a temporary SQLite database: in memory while it is small, then in a file without a name in `TMPDIR`.
//! Nothing in it outlives the process.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::TryStreamExt as _;
use longshore_protocol::{RunId, SnapshotId};
use longshore_storage::blobs::{Blobs, StoredBlob};
use longshore_storage::store::{StoreError, count, from_json, from_text, sql, to_json};
use longshore_wire::retention::KeptSnapshot;
use sqlx::query_builder::Separated;
use sqlx::sqlite::{SqliteConnectOptions, SqliteJournalMode};
use sqlx::{Connection as _, QueryBuilder, Sqlite, SqliteConnection};

use super::kept::{KeptRun, Named, Reading};
use super::own_runs::CleanupError;

/// How many rows one statement inserts or reads.
const PAGE: usize = 500;

/// The index's schema. `reading` identifies one read of a run's journal, so a run that is read again gets a new number.
/// Queries consider only the reads that are in the table `chosen`.
const TABLES: &str = "
    CREATE TABLE listed (blob TEXT PRIMARY KEY, bytes INT, uploaded_at_ms INT, tenants TEXT) WITHOUT ROWID;
    CREATE TABLE named (blob TEXT, reading INT, PRIMARY KEY (blob, reading)) WITHOUT ROWID;
    CREATE TABLE snapshots (id TEXT, reading INT, bytes INT, is_cached INT, kept TEXT, PRIMARY KEY (id, reading)) WITHOUT ROWID;
    CREATE TABLE chosen (reading INTEGER PRIMARY KEY, place INT, is_settled INT, goes INT);";

/// A subquery for the runs in the table `chosen` that refer to the blob `l`.
macro_rules! naming {
    () => {
        "(SELECT place, goes FROM named n CROSS JOIN chosen USING (reading) WHERE n.blob = l.blob)"
    };
}

/// The blobs that exist, and the blobs and snapshots that runs refer to.
#[derive(Debug, Default)]
pub struct References {
    /// The database is opened on first use.
    database: Option<SqliteConnection>,
    readings: i64,
}

impl References {
    /// Notes which blobs exist now.
    pub async fn list(&mut self, blobs: &Blobs) -> Result<(), CleanupError> {
        self.execute("DELETE FROM listed").await?;
        let mut pages = blobs.list().try_chunks(PAGE).map_err(|error| error.1);
        while let Some(page) = pages.try_next().await? {
            let merge = " ON CONFLICT DO UPDATE SET bytes = MAX(bytes, excluded.bytes), tenants = tenants || \
                         excluded.tenants, uploaded_at_ms = MAX(uploaded_at_ms, excluded.uploaded_at_ms)";
            self.insert("INSERT INTO listed ", merge, &page, |mut values, file| {
                values.push_bind(file.hash.to_string()).push_bind(sql(file.bytes)).push_bind(sql(file.uploaded_at_ms));
                values.push_bind(file.tenant.as_ref().map_or_default(|tenant| format!("{tenant} ")));
            })
            .await?;
        }
        Ok(())
    }

    pub(super) fn new_reading(&mut self) -> Reading {
        self.readings += 1;
        Reading(self.readings)
    }

    /// Records some of a run's references.
    pub async fn add(&mut self, run: &KeptRun, named: Named) -> Result<(), StoreError> {
        self.add_to(run.reading, named).await
    }

    pub(super) async fn add_to(&mut self, reading: Reading, named: Named) -> Result<(), StoreError> {
        let blobs = Vec::from_iter(named.blobs);
        let snapshots = Vec::from_iter(named.snapshots);
        self.insert("INSERT OR IGNORE INTO named ", "", &blobs, |mut values, blob| {
            values.push_bind(blob.to_string()).push_bind(reading.0);
        })
        .await?;
        self.insert("INSERT OR REPLACE INTO snapshots ", "", &snapshots, |mut values, (id, kept)| {
            values.push_bind(id.to_string()).push_bind(reading.0).push_bind(kept.bytes.map_or(0, sql));
            values.push_bind(id.is_cached()).push_bind(to_json(kept));
        })
        .await
    }

    /// Returns those of these blob hashes and snapshot names that any run refers to.
    pub(super) async fn named_among(&mut self, names: Vec<&str>) -> Result<BTreeSet<String>, StoreError> {
        let Some(database) = self.database.as_mut().filter(|_| !names.is_empty()) else { return Ok(BTreeSet::new()) };
        let query = sqlx::query_scalar(
            "SELECT value FROM json_each($1) WHERE EXISTS (SELECT 1 FROM named WHERE blob = value) \
             OR EXISTS (SELECT 1 FROM snapshots s WHERE s.id = value)",
        );
        Ok(query.bind(to_json(&names)).fetch_all(database).await?.into_iter().collect())
    }

    /// Removes the references of all runs other than `runs`.
    pub(super) async fn forget_all_but(&mut self, runs: impl Iterator<Item = &KeptRun>) -> Result<(), StoreError> {
        self.choose(runs, &BTreeSet::new()).await?;
        self.execute(
            "DELETE FROM named WHERE reading NOT IN (SELECT reading FROM chosen); \
             DELETE FROM snapshots WHERE reading NOT IN (SELECT reading FROM chosen)",
        )
        .await
    }

    /// Returns the total size of each run's blobs. A shared blob counts only for the first run in the list that refers
    /// to it. With `with_snapshots`, snapshots are counted too, by the same rule.
    pub(super) async fn sizes(&mut self, runs: &[&KeptRun], with_snapshots: bool) -> Result<Vec<u64>, StoreError> {
        const OF_BLOBS: &str = concat!(
            "SELECT place, SUM(bytes) FROM (SELECT (SELECT MIN(place) FROM ",
            naming!(),
            ") AS place, bytes FROM listed l) WHERE place IS NOT NULL GROUP BY place"
        );
        // For an unsettled run, count only its cached snapshots. The ephemeral snapshots of a killed run were removed
        // without an entry in its journal.
        const OF_SNAPSHOTS: &str = "SELECT place, SUM(bytes) FROM (SELECT MIN(place) AS place, bytes FROM snapshots \
            CROSS JOIN chosen USING (reading) WHERE is_settled OR is_cached GROUP BY id) GROUP BY place";
        self.choose(runs.iter().copied(), &BTreeSet::new()).await?;
        let mut sizes = vec![0; runs.len()];
        for query in [OF_BLOBS].into_iter().chain(with_snapshots.then_some(OF_SNAPSHOTS)) {
            for (place, bytes) in sqlx::query_as::<_, (u32, i64)>(query).fetch_all(self.open().await?).await? {
                sizes[place as usize] += count(bytes);
            }
        }
        Ok(sizes)
    }

    /// Selects the runs that the following queries consider, and marks those that are being deleted.
    pub async fn choose(
        &mut self,
        runs: impl Iterator<Item = &KeptRun>,
        going: &BTreeSet<RunId>,
    ) -> Result<(), StoreError> {
        let runs: Vec<(u32, &KeptRun)> = (0..).zip(runs).collect();
        self.execute("DELETE FROM chosen").await?;
        self.insert("INSERT OR IGNORE INTO chosen ", "", &runs, |mut values, (place, run)| {
            values.push_bind(run.reading.0).push_bind(*place);
            values.push_bind(run.summary.outcome.is_some()).push_bind(going.contains(&run.summary.run));
        })
        .await
    }

    /// Narrows the index's list of blobs. A blob stays in the list only if a deleted run refers to it and it was
    /// uploaded after `uploaded_after`.
    pub(super) async fn narrow_to_going(&mut self, uploaded_after: u64) -> Result<(), StoreError> {
        let query = sqlx::query(concat!(
            "DELETE FROM listed AS l WHERE uploaded_at_ms <= $1 OR NOT EXISTS (SELECT 1 FROM ",
            naming!(),
            " WHERE goes)"
        ));
        query.bind(sql(uploaded_after)).execute(self.open().await?).await?;
        Ok(())
    }

    /// The next page of listed blobs that no remaining run refers to, and that were not uploaded after the given time.
    pub(super) async fn unused_blobs(
        &mut self,
        after: Option<&StoredBlob>,
        uploaded_before: u64,
    ) -> Result<Vec<StoredBlob>, StoreError> {
        let query = sqlx::query_as(concat!(
            "SELECT blob, bytes, tenants FROM listed l WHERE blob > $1 AND uploaded_at_ms <= $2 \
             AND NOT EXISTS (SELECT 1 FROM ",
            naming!(),
            " WHERE NOT goes) ORDER BY blob LIMIT $3"
        ));
        let query = query.bind(after.map_or("", |blob| blob.hash.as_str())).bind(sql(uploaded_before));
        let rows: Vec<(String, i64, String)> = query.bind(sql(PAGE as u64)).fetch_all(self.open().await?).await?;
        let blob = |(hash, bytes, tenants): (String, i64, String)| {
            let tenants = tenants.split_whitespace().map(str::to_owned).collect();
            Ok(StoredBlob { hash: from_text("a blob's name", &hash)?, bytes: count(bytes), tenants })
        };
        rows.into_iter().map(blob).collect()
    }

    /// The next page of snapshots that only deleted runs refer to.
    pub async fn unused_snapshots(
        &mut self,
        after: Option<&(SnapshotId, KeptSnapshot)>,
    ) -> Result<Vec<(SnapshotId, KeptSnapshot)>, StoreError> {
        let query = sqlx::query_as(
            "SELECT id, MAX(kept) FROM snapshots CROSS JOIN chosen USING (reading) WHERE id > $1 \
             GROUP BY id HAVING MIN(goes) ORDER BY id LIMIT $2",
        );
        let query = query.bind(after.map_or("", |(id, _)| id.as_str())).bind(sql(PAGE as u64));
        let rows: Vec<(String, String)> = query.fetch_all(self.open().await?).await?;
        rows.into_iter().map(|(id, description)| snapshot(id, &description)).collect()
    }

    /// Looks up each snapshot's description in the first [selected](Self::choose) run that refers to the snapshot.
    pub async fn keepers(&mut self, ids: &[SnapshotId]) -> Result<BTreeMap<SnapshotId, KeptSnapshot>, StoreError> {
        let mut kept = BTreeMap::new();
        for ids in ids.chunks(PAGE) {
            let mut query = QueryBuilder::new("SELECT id, kept FROM snapshots CROSS JOIN chosen USING (reading) ");
            query.push("WHERE id IN ").push_tuples(ids, |mut values, id| {
                values.push_bind(id.to_string());
            });
            let query = query.push(" ORDER BY place DESC").build_query_as().persistent(false);
            let rows: Vec<(String, String)> = query.fetch_all(self.open().await?).await?;
            for (id, description) in rows {
                kept.extend([snapshot(id, &description)?]);
            }
        }
        Ok(kept)
    }

    async fn open(&mut self) -> Result<&mut SqliteConnection, StoreError> {
        let database = if let Some(open) = self.database.take() {
            open
        } else {
            let options = SqliteConnectOptions::new().filename("").create_if_missing(true);
            let options = options.journal_mode(SqliteJournalMode::Memory).pragma("temp_store", "FILE");
            let mut new = SqliteConnection::connect_with(&options).await?;
            sqlx::raw_sql(TABLES).execute(&mut new).await?;
            new
        };
        Ok(self.database.insert(database))
    }

    async fn execute(&mut self, statements: &'static str) -> Result<(), StoreError> {
        sqlx::raw_sql(statements).execute(self.open().await?).await?;
        Ok(())
    }

    async fn insert<T: Sync>(
        &mut self,
        head: &'static str,
        tail: &'static str,
        rows: &[T],
        mut values: impl FnMut(Separated<'_, Sqlite, &'static str>, &T) + Send,
    ) -> Result<(), StoreError> {
        for rows in rows.chunks(PAGE) {
            let mut query = QueryBuilder::new(head);
            query.push_values(rows, &mut values).push(tail);
            query.build().persistent(false).execute(self.open().await?).await?;
        }
        Ok(())
    }
}

fn snapshot(id: String, description: &str) -> Result<(SnapshotId, KeptSnapshot), StoreError> {
    Ok((SnapshotId(id), from_json("a snapshot", description)?))
}
