//! Pins and deletes the runs of the state directory.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use longshore_protocol::RunId;

use super::lock::LockNote;
use super::{StateDir, lock_name};

impl StateDir {
    pub(crate) fn pin(&self, run: RunId, pinned: bool) -> io::Result<()> {
        if pinned { fs::write(self.pin_file(run), "") } else { remove(&self.pin_file(run)) }
    }

    pub(crate) fn is_pinned(&self, run: RunId) -> bool {
        self.pin_file(run).exists()
    }

    fn pin_file(&self, run: RunId) -> PathBuf {
        self.store(run).with_extension("pin")
    }

    /// Whether a process runs it, or its containers are not cleaned up yet.
    pub(crate) fn is_locked(&self, run: RunId) -> bool {
        self.locks().join(lock_name(run)).exists()
    }

    /// Deletes a run's store. `false` if a retry has just taken it, or somebody has pinned it.
    pub(crate) fn delete(&self, run: RunId) -> io::Result<bool> {
        if self.is_pinned(run) {
            return Ok(false);
        }
        let lock = match self.lock(run, &LockNote { engine: String::new().into(), keeps: Vec::new() }) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(false),
            lock => lock?,
        };
        let removed =
            ["db", "db-wal", "db-shm"].iter().try_for_each(|ending| remove(&self.store(run).with_extension(ending)));
        lock.remove()?;
        removed.map(|()| true)
    }

    /// Whether the last cleanup is so long ago. If so, it counts as done now. The first call only starts the clock.
    pub(crate) fn is_cleanup_due(&self, interval: Duration) -> bool {
        let stamp = self.root.join("cleaned");
        let age = fs::metadata(&stamp).and_then(|stamp| stamp.modified()).ok().and_then(|at| at.elapsed().ok());
        age.is_none_or(|age| age >= interval) && fs::write(stamp, "\n").is_ok() && age.is_some()
    }
}

fn remove(file: &Path) -> io::Result<()> {
    fs::remove_file(file).or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}
