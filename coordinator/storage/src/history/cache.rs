//! The cache records of a machine: files that all its runs share.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::store::sqlite::SqliteStore;
use longshore_core::journal::{CacheKey, CacheRecord};
use longshore_protocol::RunId;
use longshore_protocol::files::unless_missing;
use longshore_protocol::process::blocking;

use super::{History, Owner};
use crate::store::{Store, to_json};

impl History {
    /// Looks up the cache records for these keys, and skips records whose logs were deleted. `own` is this process's
    /// store.
    pub async fn cache_records(&self, keys: Vec<CacheKey>, own: &dyn Store) -> Vec<CacheRecord> {
        let history = self.clone();
        let read = move || keys.iter().filter_map(|key| read(&history.record_file(key))).collect();
        let mut records: Vec<CacheRecord> = blocking(read).await;
        let gone = self.deleted_among(records.iter().map(|record| record.log.run).collect(), Some(own)).await;
        records.retain(|record| !gone.contains(&record.log.run));
        records
    }

    /// Replaces a record atomically. Nothing is synced: a record that a crash damages counts as a cache miss. Blocks on
    /// the disk.
    pub fn write_record(&self, record: &CacheRecord) -> io::Result<()> {
        fs::create_dir_all(self.records_dir())?;
        let draft = self.records_dir().join(format!(".{}", uuid::Uuid::new_v4()));
        fs::write(&draft, to_json(record))?;
        fs::rename(draft, self.record_file(&record.key))
    }

    /// Removes the records that are damaged, or whose runs were deleted.
    pub async fn remove_unusable_records(&self) -> io::Result<()> {
        let dir = self.records_dir();
        // Read the records twice instead of keeping them in memory, because a million rows may have one record each.
        let runs: io::Result<_> =
            blocking(move || records(&dir)?.filter_map(|it| it.map(|(_, run)| run).transpose()).collect()).await;
        let gone = self.deleted_among(runs?, None).await;
        let dir = self.records_dir();
        blocking(move || {
            records(&dir)?.try_for_each(|record| match record? {
                (_, Some(run)) if !gone.contains(&run) => Ok(()),
                (file, _) => unless_missing(fs::remove_file(file)).map(drop),
            })
        })
        .await
    }

    pub(super) fn record_file(&self, key: &CacheKey) -> PathBuf {
        self.records_dir().join(format!("{key}.json"))
    }

    fn records_dir(&self) -> PathBuf {
        self.root.join("cache")
    }

    /// Returns the runs that are in no store. A run does not count as deleted if its store cannot be read.
    async fn deleted_among(&self, mut runs: BTreeSet<RunId>, own: Option<&dyn Store>) -> BTreeSet<RunId> {
        runs.retain(|run| self.owner(*run) == Owner::Up);
        if let Some(own) = own.filter(|_| self.own == Some(self.up_store())) {
            return unknown_to(own, runs).await;
        }
        let Ok(store) = SqliteStore::open_to_read(&self.up_store()) else { return runs };
        let deleted = unknown_to(&store, runs).await;
        store.close().await;
        deleted
    }
}

async fn unknown_to(store: &dyn Store, runs: BTreeSet<RunId>) -> BTreeSet<RunId> {
    let known = store.known_runs(&Vec::from_iter(runs.clone())).await;
    known.map_or_default(|known| &runs - &known)
}

fn read(file: &Path) -> Option<CacheRecord> {
    serde_json::from_slice(&fs::read(file).ok()?).ok()
}

/// Lists each record's file and the run that has its log. The run is `None` if the record is damaged.
fn records(dir: &Path) -> io::Result<impl Iterator<Item = io::Result<(PathBuf, Option<RunId>)>> + use<>> {
    let files = unless_missing(fs::read_dir(dir))?.into_iter().flatten().map(|entry| entry.map(|entry| entry.path()));
    let is_other = |file: &PathBuf| file.extension().is_none_or(|extension| extension != "json");
    Ok(files.filter(move |file| !file.as_ref().is_ok_and(is_other)).map(|file| {
        let file = file?;
        let run = read(&file).map(|record| record.log.run);
        Ok((file, run))
    }))
}
