//! The runs of one machine, whichever process made them.
//!
//! A store has only one writer, so each `longshore run` has its own store, and so does `longshore up`. These processes
//! share all other files:
//!
//! ```text
//! runs/RUN.db        the store of one `longshore run`
//! up/coordinator.db  the store of `longshore up`
//! index.json         the [`index`] of the runs in both
//! blobs/             sources, outputs and logs
//! cache/KEY.json     [`cache`] records
//! runs/RUN.pin       exists while a run is pinned
//! locks/RUN          locked by the `longshore run` that works on the run
//! up/address         locked by `longshore up`, whose URL it holds
//! ```
//!
//! [`stopped_up`] changes the store of `longshore up` while that command is not running.

mod cache;
mod index;
mod stopped_up;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::store::sqlite::SqliteStore;
use longshore_core::view::RunSummary;
use longshore_protocol::RunId;
use longshore_protocol::files::unless_missing;

use self::index::Index;
pub use self::index::Listing;
pub use self::stopped_up::{StoppedUp, UpWriter};
use crate::store::{Store as _, StoreError};

/// The runs in a state directory, which need not exist.
#[derive(Clone, Debug)]
pub struct History {
    root: PathBuf,
    /// The store that this process has open already.
    own: Option<PathBuf>,
    index: Arc<tokio::sync::Mutex<Index>>,
}

/// The command that writes a run's store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// The store is written by `longshore run`, or by a later `longshore retry` of that run.
    Run,
    /// `longshore up`.
    Up,
}

impl History {
    /// The history in the state directory `root`. This call does not read the disk.
    pub fn new(root: &Path) -> Self {
        Self { root: root.to_owned(), own: None, index: Arc::default() }
    }

    /// Records that this process already has the store `own` open.
    #[must_use]
    pub fn beside(self, own: &Path) -> Self {
        Self { own: Some(own.to_owned()), ..self }
    }

    /// The directory of blobs and sealed logs.
    pub fn blobs(&self) -> PathBuf {
        self.root.join("blobs")
    }

    /// The directory of the stores of `longshore run`.
    pub fn runs_dir(&self) -> PathBuf {
        self.root.join("runs")
    }

    /// Where `longshore run` stores this run.
    pub fn run_store(&self, run: RunId) -> PathBuf {
        self.runs_dir().join(format!("{run}.db"))
    }

    /// Lists the runs that `longshore run` has stored, newest first. They are sorted by id, because an id begins with a
    /// timestamp.
    pub fn runs_with_store(&self) -> io::Result<Vec<RunId>> {
        let mut runs: Vec<RunId> = runs_in(&self.runs_dir(), ".db")?.collect();
        runs.sort_unstable_by(|a, b| b.cmp(a));
        Ok(runs)
    }

    /// The directory of the runs' locks.
    pub fn locks_dir(&self) -> PathBuf {
        self.root.join("locks")
    }

    /// The lock of a run of `longshore run`.
    pub fn run_lock(&self, run: RunId) -> PathBuf {
        self.locks_dir().join(run.0.simple().to_string())
    }

    /// The directory of `longshore up`.
    pub fn up_dir(&self) -> PathBuf {
        self.root.join("up")
    }

    /// The store of `longshore up`.
    pub fn up_store(&self) -> PathBuf {
        self.up_dir().join("coordinator.db")
    }

    /// The file in which `longshore up` publishes its URL.
    pub fn up_address_file(&self) -> PathBuf {
        self.up_dir().join("address")
    }

    /// The URL of the currently running `longshore up`, if there is one.
    pub fn up_address(&self) -> Option<String> {
        let file = self.up_address_file();
        is_locked(&file).then(|| fs::read_to_string(&file).ok())?
    }

    /// The command that owns a run. Does not check that the run exists.
    pub fn owner(&self, run: RunId) -> Owner {
        if self.run_store(run).exists() { Owner::Run } else { Owner::Up }
    }

    /// The path of a run's store. Does not check that the run exists.
    pub fn store_file(&self, run: RunId) -> PathBuf {
        match self.owner(run) {
            Owner::Run => self.run_store(run),
            Owner::Up => self.up_store(),
        }
    }

    /// The directory that has a run's blobs and sealed logs.
    pub fn blobs_of(&self, run: RunId) -> PathBuf {
        self.blobs_of_format_4().filter(|_| self.owner(run) == Owner::Up).unwrap_or_else(|| self.blobs())
    }

    /// The private blob directory that `longshore up` had before storage format 6. `None` once its blobs have been
    /// [moved](StoppedUp::open).
    fn blobs_of_format_4(&self) -> Option<PathBuf> {
        Some(self.up_dir().join("blobs")).filter(|dir| dir.exists())
    }

    /// Opens the store of a run to read it. Returns `None` if this process already has that store open, or if it does
    /// not exist.
    pub fn other_store(&self, run: RunId) -> Option<SqliteStore> {
        let file = Some(self.store_file(run)).filter(|file| self.own.as_ref() != Some(file))?;
        SqliteStore::open_to_read(&file).ok()
    }

    /// Whether a `longshore run` other than this process has a run of this id.
    pub fn is_of_another_process(&self, run: RunId) -> bool {
        self.owner(run) == Owner::Run && self.own != Some(self.run_store(run))
    }

    /// Whether the process that is responsible for a run is still running. The run itself may have ended.
    pub fn is_attended(&self, run: RunId) -> bool {
        match self.owner(run) {
            Owner::Run => is_locked(&self.run_lock(run)),
            Owner::Up => is_locked(&self.up_address_file()),
        }
    }

    /// Marks a run as interrupted if it is not settled and its process has ended.
    pub fn mark_interrupted(&self, summary: &mut RunSummary) {
        summary.interrupted = summary.outcome.is_none() && !self.is_attended(summary.run);
    }

    /// Pins or unpins a run. A pinned run is never deleted.
    pub fn pin(&self, run: RunId, pinned: bool) -> io::Result<()> {
        let file = self.pin_file(run);
        if pinned { fs::write(file, "") } else { unless_missing(fs::remove_file(file)).map(drop) }
    }

    /// Whether a run is pinned. Pins that `longshore up` made before storage format 6 count only once they are
    /// [moved](StoppedUp::open).
    pub fn is_pinned(&self, run: RunId) -> bool {
        self.pin_file(run).exists()
    }

    /// All runs that are pinned.
    pub async fn pins(&self) -> Result<BTreeSet<RunId>, StoreError> {
        let mut pins: BTreeSet<RunId> = runs_in(&self.runs_dir(), ".pin")?.collect();
        if self.blobs_of_format_4().is_some() && self.up_store().exists() {
            let store = SqliteStore::open_to_read(&self.up_store())?;
            pins.extend(store.pinned().await?);
            store.close().await;
        }
        Ok(pins)
    }

    fn pin_file(&self, run: RunId) -> PathBuf {
        self.run_store(run).with_extension("pin")
    }
}

/// Whether a process holds a file's lock. The check takes a shared lock, so that concurrent checks do not mistake each
/// other for the holder.
fn is_locked(file: &Path) -> bool {
    File::open(file).is_ok_and(|file| file.try_lock_shared().is_err())
}

/// Parses run ids from the names of the files in `dir` that end with `ending`.
fn runs_in(dir: &Path, ending: &str) -> io::Result<impl Iterator<Item = RunId>> {
    let entries = unless_missing(fs::read_dir(dir))?.into_iter().flatten();
    Ok(entries.filter_map(move |entry| entry.ok()?.file_name().to_str()?.strip_suffix(ending)?.parse().ok()))
}
