//! The index of a machine's runs, which the commands, the web UI and the cleanup read.
//!
//! The stores are the source of truth. `index.json` caches the summaries of stores that are no longer written, because
//! opening a store takes a millisecond. Any reader may replace the file, and rebuilds it if it is missing or damaged.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use crate::store::sqlite::SqliteStore;
use longshore_core::view::RunSummary;
use longshore_protocol::RunId;
use longshore_protocol::process::blocking;
use serde::{Deserialize, Serialize};

use super::{History, runs_in};
use crate::store::runs::{Cursor, RunFilter};
use crate::store::{Store as _, StoreError, to_json};

/// The result of listing the machine's runs.
#[derive(Debug, Default)]
pub struct Listing {
    /// The runs, newest first.
    pub runs: Vec<RunSummary>,
    /// Runs of `longshore run` whose stores cannot be read.
    pub unreadable: Vec<RunId>,
    /// Whether every store could be read.
    pub is_complete: bool,
}

/// This process's in-memory cache of the run summaries in the machine's stores.
#[derive(Debug, Default)]
pub(super) struct Index {
    /// The index entry of each run. `None` until `index.json` is read.
    rows: Option<BTreeMap<RunId, Row>>,
    /// The stores for which a warning was logged. Each is logged once, because the web UI lists runs every few seconds.
    warned: BTreeSet<PathBuf>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Row {
    /// The store's fingerprint. `None` if a process might still write to the store, which is then read each time.
    version: Option<Version>,
    /// The run's summary. `None` if the process ended before it saved the run.
    summary: Option<RunSummary>,
}

/// A fingerprint that changes with every write to a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Version {
    bytes: u64,
    modified: (i64, i64),
    wal_bytes: u64,
}

impl History {
    /// Lists at most `limit` runs, newest first. If one store cannot be read, the runs of the other stores are still
    /// listed.
    pub async fn list(&self, filter: &RunFilter, limit: u32) -> Result<Listing, StoreError> {
        let mut index = self.index.lock().await;
        let unreadable = self.refresh(&mut index).await?;
        let of_run = index.rows.iter().flatten().filter_map(|(_, row)| row.summary.as_ref());
        let mut runs: Vec<RunSummary> = of_run.filter(|run| filter.matches(run)).cloned().collect();
        let mut is_complete = unreadable.is_empty();
        match list_store(&self.up_store(), filter, limit).await {
            Ok(of_up) => runs.extend(of_up),
            Err(StoreError::Missing(_)) => {}
            Err(error) => {
                index.warn(self.up_store(), &error);
                is_complete = false;
            }
        }
        runs.sort_unstable_by_key(|run| Reverse(Cursor::at(run)));
        runs.truncate(limit as usize);
        for run in &mut runs {
            self.mark_interrupted(run);
        }
        Ok(Listing { runs, unreadable, is_complete })
    }

    /// Reads the stores that have changed. Returns the runs whose stores cannot be read.
    async fn refresh(&self, index: &mut Index) -> io::Result<Vec<RunId>> {
        let history = self.clone();
        let known = index.rows.take();
        let look = move || Ok::<_, io::Error>((history.versions()?, known.unwrap_or_else(|| history.load_index())));
        let (versions, mut known) = blocking(look).await?;
        let mut rows = BTreeMap::new();
        let mut unreadable = Vec::new();
        let mut has_changed = false;
        for (run, version) in versions {
            if let Some(row) = known.remove(&run).filter(|row| version.is_some() && row.version == version) {
                rows.insert(run, row);
                continue;
            }
            match list_store(&self.run_store(run), &RunFilter::default(), 1).await {
                Ok(mut runs) => {
                    rows.insert(run, Row { version, summary: runs.pop() });
                    has_changed |= version.is_some();
                }
                Err(StoreError::Missing(_)) => {}
                Err(error) => {
                    // Warn about an unreadable store only if no process is working on its run. A process that is still
                    // starting may not have created its tables yet.
                    if !self.is_attended(run) {
                        index.warn(self.run_store(run), &error);
                    }
                    unreadable.push(run);
                }
            }
        }
        if has_changed || !known.is_empty() {
            let history = self.clone();
            let json = to_json(&rows);
            if let Err(error) = blocking(move || history.save_index(&json)).await {
                tracing::debug!(%error, "cannot save the index of runs");
            }
        }
        index.rows = Some(rows);
        Ok(unreadable)
    }

    /// Lists the runs of `longshore run`, each with its store's fingerprint. A run that has a lock file gets no
    /// fingerprint.
    fn versions(&self) -> io::Result<Vec<(RunId, Option<Version>)>> {
        let runs = self.runs_with_store()?;
        let locked: BTreeSet<RunId> = runs_in(&self.locks_dir(), "")?.collect();
        let version = |run| {
            let file = self.run_store(run);
            let store = file.metadata().ok().filter(|_| !locked.contains(&run))?;
            let wal_bytes = file.with_extension("db-wal").metadata().map_or(0, |wal| wal.len());
            Some(Version { bytes: store.len(), modified: (store.mtime(), store.mtime_nsec()), wal_bytes })
        };
        Ok(runs.into_iter().map(|run| (run, version(run))).collect())
    }

    fn index_file(&self) -> PathBuf {
        self.root.join("index.json")
    }

    fn load_index(&self) -> BTreeMap<RunId, Row> {
        std::fs::read(self.index_file()).ok().and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default()
    }

    fn save_index(&self, json: &str) -> io::Result<()> {
        let mut draft = tempfile::Builder::new().prefix(".index-").tempfile_in(&self.root)?;
        draft.write_all(json.as_bytes())?;
        draft.persist(self.index_file()).map(drop).map_err(|error| error.error)
    }
}

impl Index {
    fn warn(&mut self, store: PathBuf, error: &StoreError) {
        if !self.warned.contains(&store) {
            tracing::warn!(store = %store.display(), %error, "cannot read the store of a run");
            self.warned.insert(store);
        }
    }
}

async fn list_store(file: &Path, filter: &RunFilter, limit: u32) -> Result<Vec<RunSummary>, StoreError> {
    let store = SqliteStore::open_to_read(file)?;
    let runs = store.list_runs(filter, limit).await;
    store.close().await;
    runs
}
