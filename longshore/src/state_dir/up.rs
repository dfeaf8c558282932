//! The files that `longshore up` keeps in addition to its database and its address file.
//!
//! ```text
//! lock           held by the process that may change the directory
//! repositories/  the Git mirrors of connected repositories
//! secrets.key    encrypts the secrets in the store
//! worker/        what its worker has on disk
//! ```

use std::fs::{File, TryLockError};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use longshore_documents::random;
use longshore_protocol::RunId;
use longshore_storage::history::{History, Owner, StoppedUp};
use tempfile::NamedTempFile;

use super::{create_private_dir, unusable};
use crate::failure::Failure;

/// The directory of `longshore up`, which may not exist yet.
pub(crate) struct UpDir(pub(super) History);

/// Proves that no other process is using the directory.
pub(crate) struct UpLock {
    history: History,
    pub(crate) store: StoppedUp,
    /// The locked files. The kernel releases their locks when the process ends, however it ends.
    held: Vec<File>,
}

impl UpDir {
    pub(crate) fn worker(&self) -> PathBuf {
        self.0.up_dir().join("worker")
    }

    /// Creates the directory, locks it, and brings it to the current format. `None` if another process holds the lock.
    pub(crate) async fn try_lock(&self) -> Result<Option<UpLock>, Failure> {
        let dir = self.0.up_dir();
        let file = create_private_dir(&dir).and_then(|()| File::create(dir.join("lock")));
        let file = file.map_err(|error| unusable(&dir, &error))?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Ok(None),
            Err(TryLockError::Error(error)) => return Err(unusable(&dir, &error)),
        }
        let store = StoppedUp::open(&self.0).await.map_err(|error| unusable(&dir, &error))?;
        Ok(Some(UpLock { history: self.0.clone(), store, held: vec![file] }))
    }

    /// Locks and upgrades the directory if the run belongs to `longshore up`. The upgrade is needed because storage
    /// formats before 6 kept pins and blobs in other places.
    pub(crate) async fn lock_for(&self, run: RunId) -> Result<Option<UpLock>, Failure> {
        if self.0.owner(run) == Owner::Up { self.lock().await.map(Some) } else { Ok(None) }
    }

    pub(crate) async fn lock(&self) -> Result<UpLock, Failure> {
        self.try_lock().await?.ok_or_else(|| match self.0.up_address() {
            Some(url) => Failure::input(format!("`longshore up` is running already at {url}"))
                .hint("use that one, or name another state directory in LONGSHORE_STATE"),
            None => Failure::input("`longshore up` is starting already, or another command changes its files")
                .hint("try again in a moment"),
        })
    }
}

impl UpLock {
    /// Returns the path of the key that encrypts secrets. Creates the key file if it does not exist yet.
    pub(crate) fn secrets_key(&self) -> Result<PathBuf, Failure> {
        let file = self.history.up_dir().join("secrets.key");
        if !file.exists() {
            self.write_locked(&file, &random::hex::<32>())?;
        }
        Ok(file)
    }

    /// Writes the coordinator's URL to a locked file. Other commands test that file's lock to see whether
    /// `longshore up` is running. They do not test the directory's main lock, because that could make a concurrent
    /// start of `longshore up` fail.
    pub(crate) fn publish(&mut self, url: &str) -> Result<(), Failure> {
        let file = self.write_locked(&self.history.up_address_file(), url)?;
        self.held.push(file);
        Ok(())
    }

    /// Writes a file that only its owner can read, and returns it locked. The file appears at `path` only once it is
    /// complete and locked.
    fn write_locked(&self, path: &Path, text: &str) -> Result<File, Failure> {
        let dir = self.history.up_dir();
        let write = || -> io::Result<File> {
            let mut file = NamedTempFile::new_in(&dir)?;
            file.as_file().lock()?;
            file.write_all(text.as_bytes())?;
            file.as_file().sync_all()?;
            file.persist(path).map_err(|error| error.error)
        };
        write().map_err(|error| unusable(&dir, &error))
    }
}
