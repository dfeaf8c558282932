//! The shared data sets that this worker offers (P39, `docs/internals/decisions/datasets.md`).
//!
//! A *version* is the hash of a data set's contents, which hosts can compare. A *stamp* is the hash of one copy's
//! metadata, which is cheap to compute again. As long as the stamp stays the same, so does the version.

mod version;
mod walk;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;

use longshore_protocol::features::{DatasetMount, DatasetSource, ScanResult};
use longshore_protocol::process::{blocking, watch};
use longshore_protocol::{BlobHash, DatasetName, RunId};
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::version::Scanned;
use crate::config::Config;

/// The check before a command only saves wasted work. So it reuses a walk for this many times the walk's duration.
const WALK_REUSE: u32 = 10;

/// All data sets of this worker.
pub(crate) struct Datasets(BTreeMap<DatasetName, Dataset>);

/// One data set on this host.
pub(crate) struct Dataset {
    /// The directory as the operator has written it. It may be a link that is switched to new files.
    dir: PathBuf,
    index_file: PathBuf,
    /// The runs that wait for the next scan.
    pub(crate) asked: watch::Sender<BTreeSet<RunId>>,
    last_scan: Mutex<Option<Scanned>>,
    /// The lock is held during a walk, so that the attempts that end meanwhile share the next one.
    last_walk: tokio::sync::Mutex<Option<Walk>>,
}

struct Walk {
    began: Instant,
    ended: Instant,
    stamp: Result<BlobHash, String>,
}

/// How recent a look at a data set's files must be.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Freshness {
    /// An earlier look will do if the data set has so many files that looking is slow.
    Recent,
    /// The look must begin after the call.
    Now,
}

impl Datasets {
    pub(crate) fn new(config: &Config) -> Self {
        let dataset = |name: &DatasetName, dir: &PathBuf| Dataset {
            dir: dir.clone(),
            index_file: config.state_dir.join("datasets").join(name.as_str()),
            asked: watch::Sender::default(),
            last_scan: Mutex::default(),
            last_walk: tokio::sync::Mutex::default(),
        };
        Self(config.datasets.iter().map(|(name, dir)| (name.clone(), dataset(name, dir))).collect())
    }

    pub(crate) fn names(&self) -> BTreeSet<DatasetName> {
        self.0.keys().cloned().collect()
    }

    pub(crate) fn get(&self, name: &DatasetName) -> Option<&Dataset> {
        self.0.get(name)
    }

    /// Fills in which copy a mount refers to, by the last scan. A data set that this worker lacks gets no source.
    pub(crate) fn attach(&self, mount: &mut DatasetMount) {
        mount.source = self.get(&mount.name).map(|dataset| {
            let scan = dataset.last_scan.lock().clone().filter(|scan| Some(&scan.version) == mount.version.as_ref());
            scan.map_or_else(
                || DatasetSource { dir: dataset.dir.clone(), stamp: None },
                |scan| DatasetSource { dir: scan.dir, stamp: Some(scan.stamp) },
            )
        });
    }
}

impl Dataset {
    /// Finds the current version. This reads every file that is new or has changed.
    pub(crate) async fn scan(&self) -> ScanResult {
        let (dir, index_file) = (self.dir.clone(), self.index_file.clone());
        let scanned = stoppable(move |stop| version::scan(&dir, &index_file, stop)).await;
        *self.last_walk.lock().await = None;
        *self.last_scan.lock() = scanned.as_ref().ok().cloned();
        scanned.map_or_else(ScanResult::Unusable, |scanned| ScanResult::Version(scanned.version))
    }

    /// The stamp of the directory's files. The error says why the directory cannot be used.
    pub(crate) async fn stamp(&self, freshness: Freshness) -> Result<BlobHash, String> {
        let called = Instant::now();
        let mut last = self.last_walk.lock().await;
        let will_do = |walk: &&Walk| {
            let reusable_until = walk.ended + (walk.ended - walk.began) * WALK_REUSE;
            walk.began > called || (freshness == Freshness::Recent && called < reusable_until)
        };
        if let Some(walk) = last.as_ref().filter(will_do) {
            return walk.stamp.clone();
        }
        let began = Instant::now();
        let dir = self.dir.clone();
        let stamp = stoppable(move |stop| walk::walk(&walk::locate(&dir)?, stop, |_| Ok(()))).await;
        last.insert(Walk { began, ended: Instant::now(), stamp }).stamp.clone()
    }

    /// Checks that the directory exists and has files.
    pub(crate) async fn check_present(&self) -> Result<(), String> {
        let dir = self.dir.clone();
        stoppable(move |_| walk::locate(&dir).map(drop)).await
    }
}

/// Runs blocking work, and signals it to stop when this future is dropped.
async fn stoppable<T: Send + 'static>(
    work: impl FnOnce(&CancellationToken) -> io::Result<T> + Send + 'static,
) -> Result<T, String> {
    let stop = CancellationToken::new();
    let _guard = stop.clone().drop_guard();
    blocking(move || work(&stop)).await.map_err(|error| error.to_string())
}
