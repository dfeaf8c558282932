//! Deletes the databases of runs that `longshore run` has executed.

use std::time::Duration;
use std::{fs, io};

use longshore_protocol::RunId;
use longshore_protocol::files::unless_missing;

use super::StateDir;
use super::lock::LockNote;

impl StateDir {
    /// Whether a process is running the run, or the run's containers have not been cleaned up yet.
    pub(crate) fn is_locked(&self, run: RunId) -> bool {
        self.history.run_lock(run).exists()
    }

    /// Deletes a run's store. Returns `false` without deleting it if a retry has just locked the run, or if the run is
    /// pinned.
    pub(crate) fn delete(&self, run: RunId) -> io::Result<bool> {
        if self.history.is_pinned(run) {
            return Ok(false);
        }
        let lock = match self.lock(run, &LockNote { engine: String::new().into(), lasting: Vec::new() }) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(false),
            lock => lock?,
        };
        let remove = |ending| unless_missing(fs::remove_file(self.history.run_store(run).with_extension(ending)));
        let removed = ["db", "db-wal", "db-shm"].into_iter().try_for_each(|ending| remove(ending).map(drop));
        lock.remove()?;
        removed.map(|()| true)
    }

    /// Whether `interval` has passed since the last cleanup. If so, records the current time as the last cleanup. The
    /// first call only starts the clock.
    pub(crate) fn is_cleanup_due(&self, interval: Duration) -> bool {
        let stamp = self.root.join("cleaned");
        let age = fs::metadata(&stamp).and_then(|stamp| stamp.modified()).ok().and_then(|at| at.elapsed().ok());
        age.is_none_or(|age| age >= interval) && fs::write(stamp, "\n").is_ok() && age.is_some()
    }
}
