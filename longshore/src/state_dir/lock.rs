//! The lock file of a run. The process that executes the run holds the lock until it exits.
//!
//! If a lock file exists but is not locked, the run's process has died.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read};
use std::path::PathBuf;

use longshore_protocol::files::unless_missing;
use longshore_protocol::{EngineId, ExecutionId};
use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};

/// The maximum number of bytes that are read from a lock file, in case it is damaged. This is enough for a list of more
/// than 10,000 execution ids.
const LOCK_BYTES_MAX: u64 = 1024 * 1024;

/// The content of a run's lock file. It tells other processes how to clean up if the run's process dies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LockNote {
    /// The Docker Engine that has the run's containers.
    pub(crate) engine: EngineId,
    /// The executions whose snapshots outlive the run (`snapshot: always`).
    #[serde(rename = "keeps")]
    pub(crate) lasting: Vec<ExecutionId>,
}

/// A held lock on a run. Dropping it releases the lock but leaves the file, which tells other processes that they must
/// clean up after the run.
#[derive(Debug)]
pub(crate) struct RunLock {
    file: File,
    path: PathBuf,
}

impl RunLock {
    /// Creates and locks a lock file. The file is locked before it is moved to `path`, because other processes would
    /// take an unlocked file as a sign that its process has died.
    pub(super) fn create(path: PathBuf, note: &LockNote) -> io::Result<Self> {
        let dir = path.parent().expect("a lock is in the directory of locks");
        let mut file = tempfile::Builder::new().prefix(".new-").tempfile_in(dir)?;
        flock(file.as_file(), FlockOperation::NonBlockingLockExclusive)?;
        serde_json::to_writer(&mut file, note)?;
        file.as_file().sync_all()?;
        let file = file.persist_noclobber(&path).map_err(|error| error.error)?;
        Ok(Self { file, path })
    }

    /// Takes the lock of a dead process. Returns `None` if the lock is held, missing or unreadable, because there is
    /// then no proof that the process has died.
    pub(super) fn take_dead(path: PathBuf) -> io::Result<Option<(Self, LockNote)>> {
        let Some(file) = unless_missing(OpenOptions::new().read(true).write(true).open(&path))? else {
            return Ok(None);
        };
        if flock(&file, FlockOperation::NonBlockingLockExclusive).is_err() || !path.exists() {
            return Ok(None);
        }
        let mut content = String::new();
        (&file).take(LOCK_BYTES_MAX).read_to_string(&mut content)?;
        Ok(serde_json::from_str(&content).ok().map(|note| (Self { file, path }, note)))
    }

    /// Deletes the lock file. Call this once the run's process has left nothing to clean up.
    pub(crate) fn remove(self) -> io::Result<()> {
        // Delete the file while it is still locked, so that no other process finds it unlocked.
        fs::remove_file(&self.path)
    }
}

impl Drop for RunLock {
    fn drop(&mut self) {
        // Unlock explicitly. Closing the file would not release the lock if a child process has inherited the
        // descriptor.
        if let Err(error) = flock(&self.file, FlockOperation::Unlock) {
            tracing::debug!(%error, "cannot release the run's lock");
        }
    }
}
