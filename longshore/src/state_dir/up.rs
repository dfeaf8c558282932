//! The directory of `longshore up`.
//!
//! ```text
//! lock            held while it runs
//! address         its URL; valid while that file is locked too
//! coordinator.db  the store of all its runs
//! secrets.key     encrypts the secrets in that store
//! blobs/          sources, outputs and logs
//! worker/         what its worker keeps on disk
//! ```

use std::fs::{self, File, TryLockError};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use longshore_coordinator::random;
use tempfile::NamedTempFile;

use super::lock::RunLock;
use super::{create_private_dir, unusable};
use crate::failure::Failure;

/// It need not exist.
pub(crate) struct UpDir(pub(super) PathBuf);

/// Proves that no other `longshore up` has the directory.
pub(crate) struct UpLock {
    dir: PathBuf,
    /// Both are released when the process ends, however it ends.
    held: Vec<File>,
}

impl UpDir {
    pub(crate) fn store(&self) -> PathBuf {
        self.0.join("coordinator.db")
    }

    pub(crate) fn blobs(&self) -> PathBuf {
        self.0.join("blobs")
    }

    pub(crate) fn worker(&self) -> PathBuf {
        self.0.join("worker")
    }

    /// The URL of the `longshore up` that runs now.
    pub(crate) fn address(&self) -> Option<String> {
        let file = self.0.join("address");
        RunLock::is_held(&file).then(|| fs::read_to_string(&file).ok())?
    }

    /// Creates the directory and locks it.
    pub(crate) fn lock(&self) -> Result<UpLock, Failure> {
        let file = create_private_dir(&self.0).and_then(|()| File::create(self.0.join("lock")));
        let file = file.map_err(|error| unusable(&self.0, &error))?;
        match file.try_lock() {
            Ok(()) => Ok(UpLock { dir: self.0.clone(), held: vec![file] }),
            Err(TryLockError::Error(error)) => Err(unusable(&self.0, &error)),
            Err(TryLockError::WouldBlock) => {
                let at = self.address().map(|url| format!(" at {url}")).unwrap_or_default();
                Err(Failure::input(format!("`longshore up` is running already{at}"))
                    .hint("use that one, or name another state directory in LONGSHORE_STATE"))
            }
        }
    }

    /// The file of the secrets' key, which the first start creates. The caller has the lock.
    pub(crate) fn secrets_key(&self) -> Result<PathBuf, Failure> {
        let file = self.0.join("secrets.key");
        if !file.exists() {
            write_locked(&self.0, &file, &random::hex::<32>()).map_err(|error| unusable(&self.0, &error))?;
        }
        Ok(file)
    }
}

impl UpLock {
    /// Tells commands where to connect. In a file of its own, since their looks at its lock must not fail a start.
    pub(crate) fn publish(&mut self, url: &str) -> Result<(), Failure> {
        let file = write_locked(&self.dir, &self.dir.join("address"), url);
        self.held.push(file.map_err(|error| unusable(&self.dir, &error))?);
        Ok(())
    }
}

/// The file is whole and locked before it has its name, and only its owner can read it.
fn write_locked(dir: &Path, path: &Path, text: &str) -> io::Result<File> {
    let mut file = NamedTempFile::new_in(dir)?;
    file.as_file().lock()?;
    file.write_all(text.as_bytes())?;
    file.as_file().sync_all()?;
    file.persist(path).map_err(|error| error.error)
}
