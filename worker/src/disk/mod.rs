//! The state directory: what must survive a crash. It holds the worker's identity, the highest epoch, and its attempts
//! with their output.
//!
//! ```text
//! lock              held while the worker lives (P10)
//! identity.json     the worker's id, and the Engine that the id is bound to
//! start.json        how often the worker was started
//! boot.json         the boot of the host in which the worker last adopted its attempts (P10)
//! epoch.json        the highest epoch that the worker has obeyed (P22)
//! draining.json     whether an operator has drained the worker (P30)
//! kept.json         when caches and built images were last used; may be deleted at any time
//! records.log       its attempts and parked containers (P9, P19)
//! spool/X-N.log     one attempt's output (P14, P16)
//! sources/HASH      downloaded sources; may be deleted at any time
//! engine/           files for the Engine: the supervisor, and a directory for each container
//! ```
//!
//! A small file is written under another name, synced and renamed, so that a crash leaves the old file or the new one.
//! Records and spools are appended to; the next start truncates an incomplete last frame.

mod files;
pub(crate) mod log;
pub(crate) mod records;
pub(crate) mod space;
pub(crate) mod spool;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use longshore_protocol::files::unless_missing;
use longshore_protocol::process::random;
use longshore_protocol::{EngineId, Epoch, Incarnation, WorkerId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use self::files::replace_file;
use self::log::RecordLog;
use self::records::{AttemptKey, Records};
use crate::error::WorkerError;

/// A worker's state directory. Locked as long as this value lives.
#[derive(Debug)]
pub(crate) struct Disk {
    dir: PathBuf,
    // INVARIANT: this file stays locked until the struct is dropped or the process is killed.
    lock: File,
}

impl Drop for Disk {
    /// Unlocks the file explicitly, because closing the file may not unlock it: a child process that is just being
    /// started also holds the file.
    fn drop(&mut self) {
        let _ = self.lock.unlock();
    }
}

/// P10: a worker's id, and the Docker Engine that the id is bound to.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub(crate) worker: WorkerId,
    /// The Engine's id as the fleet knows it. This id never changes, because the coordinator uses it to track where
    /// snapshots are.
    pub(crate) engine: EngineId,
    /// The id that the Engine has reported since an upgrade, if it differs from `engine`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    renamed: Option<EngineId>,
}

impl Identity {
    /// The id that the Engine reports now.
    pub(crate) fn current_engine(&self) -> &EngineId {
        self.renamed.as_ref().unwrap_or(&self.engine)
    }
}

#[derive(Serialize, Deserialize)]
struct Starts {
    start: u64,
}

#[derive(Serialize, Deserialize)]
struct HighestEpoch {
    epoch: Epoch,
}

impl Disk {
    /// Creates the directory if it is missing, and locks it. P10: one process uses it at a time.
    pub(crate) fn open(dir: &Path) -> Result<Self, WorkerError> {
        for part in [dir.to_owned(), dir.join(spool::DIR), dir.join(ENGINE)] {
            // Create the directories with mode 0700, because steps' output can contain data that other users must not
            // see.
            let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(&part);
            created.map_err(|source| WorkerError::State { path: part, source })?;
        }
        let path = dir.join("lock");
        let lock = File::options().create(true).truncate(false).write(true).open(&path);
        let lock = lock.map_err(|source| WorkerError::State { path: path.clone(), source })?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { dir: dir.to_owned(), lock }),
            Err(TryLockError::WouldBlock) => Err(WorkerError::Locked { dir: dir.to_owned() }),
            Err(TryLockError::Error(source)) => Err(WorkerError::State { path, source }),
        }
    }

    /// P10: loads or creates the worker's id, which is bound to its Engine. If `given` differs from the stored id, it
    /// replaces that id, and the previous worker's records are deleted.
    pub(crate) fn identity(&self, given: Option<&WorkerId>, engine: &EngineId) -> Result<Identity, WorkerError> {
        if let Some(known) = self.stored_identity()? {
            if known.current_engine() != engine {
                let bound = known.current_engine().clone();
                let found = engine.clone();
                return Err(WorkerError::OtherEngine { dir: self.dir.clone(), bound, found });
            }
            if given.is_none_or(|given| *given == known.worker) {
                return Ok(known);
            }
            // Remove the records before writing the new id, so that a crash in between leaves the old id without
            // records.
            self.remove_records()?;
        }
        let new_id = || format!("w{:016x}", random()).parse().expect("hex digits after a letter are a name");
        let worker = given.cloned().unwrap_or_else(new_id);
        let identity = Identity { worker, engine: engine.clone(), renamed: None };
        self.write("identity.json", &identity)?;
        Ok(identity)
    }

    /// P10: the identity of the worker that used this directory last, if there was one.
    pub(crate) fn stored_identity(&self) -> Result<Option<Identity>, WorkerError> {
        self.read("identity.json")
    }

    /// P10: stores the new id of an Engine that was upgraded.
    pub(crate) fn engine_renamed(&self, identity: Identity, now: EngineId) -> Result<(), WorkerError> {
        let renamed = Some(now).filter(|now| *now != identity.engine);
        self.write("identity.json", &Identity { renamed, ..identity })
    }

    /// P10: counts this start, and writes the count to disk before it is reported. `before` is the number of starts
    /// known from another state directory.
    pub(crate) fn next_incarnation(&self, before: u64) -> Result<Incarnation, WorkerError> {
        let last: Option<Starts> = self.read("start.json")?;
        let start = last.map_or(0, |starts| starts.start).max(before) + 1;
        self.write("start.json", &Starts { start })?;
        Ok(Incarnation { start, nonce: random() })
    }

    /// P10: whether the host has booted since [`note_boot`](Self::note_boot). If so, writes that were not synced might
    /// be lost.
    pub(crate) fn has_host_rebooted(&self) -> bool {
        self.noted_boot().zip(boot_id()).is_some_and(|(noted, now)| noted != now)
    }

    /// Stores the id of this boot of the host.
    pub(crate) fn note_boot(&self) -> Result<(), WorkerError> {
        let now = boot_id();
        if self.noted_boot() == now { Ok(()) } else { self.write("boot.json", &now) }
    }

    fn noted_boot(&self) -> Option<String> {
        self.read("boot.json").ok().flatten()
    }

    /// P22: the highest leader epoch in any coordinator message that the worker has accepted.
    pub(crate) fn epoch(&self) -> Result<Epoch, WorkerError> {
        let known: Option<HighestEpoch> = self.read("epoch.json")?;
        Ok(known.map_or(Epoch(0), |known| known.epoch))
    }

    /// P22: stores a new leader's epoch. Call before acting on that leader's messages.
    pub(crate) fn set_epoch(&self, epoch: Epoch) -> Result<(), WorkerError> {
        self.write("epoch.json", &HighestEpoch { epoch })
    }

    /// P30: whether an operator has drained the worker.
    pub(crate) fn is_draining(&self) -> Result<bool, WorkerError> {
        Ok(self.read("draining.json")?.unwrap_or_default())
    }

    pub(crate) fn set_draining(&self, draining: bool) -> Result<(), WorkerError> {
        self.write("draining.json", &draining)
    }

    /// When caches and built images were last used. If the file is missing, the only effect is that the caches and
    /// images are kept longer.
    pub(crate) fn host_cache_uses(&self) -> BTreeMap<String, u64> {
        self.read("kept.json").ok().flatten().unwrap_or_default()
    }

    pub(crate) fn set_host_cache_uses(&self, uses: &BTreeMap<String, u64>) -> Result<(), WorkerError> {
        self.write("kept.json", uses)
    }

    /// P10: opens the records of the worker's previous process, and deletes the output files of attempts that have no
    /// record.
    pub(crate) fn open_records(&self) -> Result<RecordLog, WorkerError> {
        let log = RecordLog::open(&self.dir)?;
        self.remove_other_spools(&log.records())?;
        Ok(log)
    }

    /// The file for an attempt's output.
    pub(crate) fn spool_path(&self, key: AttemptKey) -> PathBuf {
        self.dir.join(spool::DIR).join(key.spool_name())
    }

    /// Deletes the file with an attempt's output. The caller must delete the attempt's record first. A crash in between
    /// then leaves only an unreferenced file, which the worker deletes at its next start.
    pub(crate) fn remove_spool(&self, key: AttemptKey) -> io::Result<()> {
        unless_missing(fs::remove_file(self.spool_path(key))).map(drop)
    }

    /// Deletes the output files of all attempts that are not in `records`.
    fn remove_other_spools(&self, records: &Records) -> Result<(), WorkerError> {
        let dir = self.dir.join(spool::DIR);
        let failed = |source| WorkerError::State { path: dir.clone(), source };
        let kept: BTreeSet<PathBuf> = records.keys().map(|key| self.spool_path(key)).collect();
        for entry in fs::read_dir(&dir).map_err(failed)? {
            let path = entry.map_err(failed)?.path();
            if !kept.contains(&path) {
                unless_missing(fs::remove_file(&path)).map_err(failed)?;
            }
        }
        Ok(())
    }

    /// The state directory.
    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// The subdirectory that the Engine sees too, at the same path.
    pub(crate) fn engine_dir(&self) -> io::Result<PathBuf> {
        std::path::absolute(self.dir.join(ENGINE))
    }

    /// Deletes the log of records. Called when the directory gets a new worker id.
    fn remove_records(&self) -> Result<(), WorkerError> {
        let path = self.dir.join(log::NAME);
        unless_missing(fs::remove_file(&path)).map(drop).map_err(|source| WorkerError::State { path, source })
    }

    fn read<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, WorkerError> {
        let path = self.dir.join(name);
        let bytes =
            unless_missing(fs::read(&path)).map_err(|source| WorkerError::State { path: path.clone(), source })?;
        let value = bytes.map(|bytes| serde_json::from_slice(&bytes)).transpose();
        value.map_err(|error| WorkerError::BadState { path, reason: error.to_string() })
    }

    fn write<T: Serialize>(&self, name: &str, value: &T) -> Result<(), WorkerError> {
        let bytes = serde_json::to_vec(value).expect("plain structs have no failing serializers");
        let written = replace_file(&self.dir, name, &bytes);
        written.map(|_| ()).map_err(|source| WorkerError::State { path: self.dir.join(name), source })
    }
}

/// The subdirectory of the state directory that is shared with the Engine.
const ENGINE: &str = "engine";

/// An id that the kernel chooses at random on each boot.
fn boot_id() -> Option<String> {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn engine(id: &str) -> EngineId {
        EngineId::from(id)
    }

    #[test]
    fn p10_the_id_is_kept_and_bound_to_its_engine() {
        let dir = tempfile::tempdir().unwrap();
        let id = Disk::open(dir.path()).unwrap().identity(None, &engine("a")).unwrap().worker;
        assert_eq!(id.as_str().len(), 17, "{id}");
        let disk = Disk::open(dir.path()).unwrap();
        assert_eq!(disk.identity(None, &engine("a")).unwrap().worker, id);
        let error = disk.identity(None, &engine("b")).unwrap_err().to_string();
        assert!(error.contains("belongs to the Engine a") && error.contains("another state directory"), "{error}");
    }

    #[test]
    fn p10_a_renamed_engine_keeps_its_id_for_the_fleet() {
        let dir = tempfile::tempdir().unwrap();
        let disk = Disk::open(dir.path()).unwrap();
        let id = disk.identity(None, &engine("old")).unwrap().worker;
        for now in ["new", "newer", "old", "new"] {
            disk.engine_renamed(disk.stored_identity().unwrap().unwrap(), engine(now)).unwrap();
            let known = disk.identity(None, &engine(now)).unwrap();
            assert_eq!((known.worker, known.engine), (id.clone(), engine("old")), "{now}");
        }
        assert!(disk.identity(None, &engine("old")).is_err());
    }

    #[test]
    fn p10_a_second_process_is_refused_and_the_error_names_the_directory() {
        let dir = tempfile::tempdir().unwrap();
        let first = Disk::open(dir.path()).unwrap();
        let error = Disk::open(dir.path()).unwrap_err().to_string();
        assert!(error.contains(&dir.path().display().to_string()), "{error}");
        drop(first);
        Disk::open(dir.path()).unwrap();
    }

    #[tokio::test]
    async fn p10_a_new_id_does_not_take_over_the_old_ones_attempts() {
        let dir = tempfile::tempdir().unwrap();
        let disk = Disk::open(dir.path()).unwrap();
        disk.identity(Some(&"first".parse().unwrap()), &engine("e")).unwrap();
        let claimed = records::tests::claimed("a");
        let spool = disk.spool_path(AttemptKey::of(&claimed.claim()));
        disk.open_records().unwrap().append(claimed, log::Durable::Host).await.unwrap();
        fs::write(&spool, b"").unwrap();
        disk.identity(Some(&"first".parse().unwrap()), &engine("e")).unwrap();
        assert_eq!(disk.open_records().unwrap().records().unfinished().count(), 1);
        assert!(spool.exists());
        disk.identity(Some(&"second".parse().unwrap()), &engine("e")).unwrap();
        assert_eq!(disk.open_records().unwrap().records().unfinished().count(), 0);
        assert!(!spool.exists(), "no record names it");
    }

    #[test]
    fn p10_each_incarnation_has_a_higher_start_and_a_random_nonce() {
        let dir = tempfile::tempdir().unwrap();
        let disk = Disk::open(dir.path()).unwrap();
        let first = disk.next_incarnation(0).unwrap();
        let second = disk.next_incarnation(0).unwrap();
        assert_eq!((first.start, second.start), (1, 2));
        assert_ne!(first.nonce, second.nonce);
    }

    #[test]
    fn p22_the_highest_epoch_survives() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(Disk::open(dir.path()).unwrap().epoch().unwrap(), Epoch(0));
        Disk::open(dir.path()).unwrap().set_epoch(Epoch(7)).unwrap();
        assert_eq!(Disk::open(dir.path()).unwrap().epoch().unwrap(), Epoch(7));
    }

    #[test]
    fn a_crash_before_the_rename_leaves_the_old_file() {
        let dir = tempfile::tempdir().unwrap();
        let disk = Disk::open(dir.path()).unwrap();
        disk.set_epoch(Epoch(7)).unwrap();
        fs::write(dir.path().join("epoch.json.new"), b"{\"epo").unwrap();
        assert_eq!(disk.epoch().unwrap(), Epoch(7));
        disk.set_epoch(Epoch(8)).unwrap();
        assert_eq!(disk.epoch().unwrap(), Epoch(8));
    }
}
