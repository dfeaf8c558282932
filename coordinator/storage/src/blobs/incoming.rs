//! Temporary files for data that is still being written to the blob directory, and the removal of abandoned ones.

use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use tokio::fs::File;
use tokio::io::AsyncWriteExt;

/// The age at which the file of an unfinished upload counts as abandoned. No upload takes this long. A younger file
/// might still be in use by another process that shares the directory.
pub(super) const ABANDONED: Duration = Duration::from_hours(24);

/// The directory of unfinished uploads. It is inside the blob directory, because a rename must not cross file systems.
pub(super) const INCOMING: &str = "incoming";

/// An unfinished file. It has a temporary name, so that nobody sees a partial file under the final name. Dropping it
/// before it is [placed](Self::place) removes it, for example when its request is cancelled.
pub(crate) struct Incoming(PathBuf);

impl Incoming {
    /// Creates an empty file to write to.
    pub(crate) async fn create(blob_dir: &Path) -> io::Result<(Self, File)> {
        let dir = blob_dir.join(INCOMING);
        tokio::fs::create_dir_all(&dir).await?;
        let incoming = Self(dir.join(uuid::Uuid::new_v4().to_string()));
        let file = File::create_new(&incoming.0).await?;
        Ok((incoming, file))
    }

    /// Gives the file its final name. When this returns, the file, its name and its directory are on disk.
    pub(crate) async fn place(self, mut file: File, place: &Path) -> io::Result<()> {
        file.flush().await?;
        file.sync_all().await?;
        let parent = place.parent().unwrap_or(place);
        tokio::fs::create_dir_all(parent).await?;
        tokio::fs::rename(&self.0, place).await?;
        File::open(parent).await?.sync_all().await?;
        // Sync the grandparent directory too, because the parent directory might be new.
        File::open(parent.parent().unwrap_or(parent)).await?.sync_all().await
    }
}

impl Drop for Incoming {
    fn drop(&mut self) {
        // After `place`, the file has another name and is not affected. If the removal fails, a later cleanup removes
        // the file.
        log_failed_removal(&self.0, std::fs::remove_file(&self.0));
    }
}

/// Creates the directory of unfinished uploads, and removes abandoned ones.
pub(super) fn remove_abandoned(blob_dir: &Path) -> io::Result<()> {
    let incoming = &blob_dir.join(INCOMING);
    std::fs::create_dir_all(incoming)?;
    for entry in std::fs::read_dir(incoming)? {
        let entry = entry?;
        // Ignore a file whose metadata cannot be read, because another process might be removing it.
        let modified = entry.metadata().and_then(|metadata| metadata.modified());
        let age = modified.ok().and_then(|at| SystemTime::now().duration_since(at).ok());
        if age.is_some_and(|age| age > ABANDONED) {
            // The entry can also be a directory, into which an archive was unpacked.
            let path = entry.path();
            log_failed_removal(&path, std::fs::remove_file(&path).or_else(|_| std::fs::remove_dir_all(&path)));
        }
    }
    Ok(())
}

fn log_failed_removal(path: &Path, removed: io::Result<()>) {
    if let Err(error) = removed
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::debug!(path = %path.display(), %error, "cannot remove an unfinished upload");
    }
}
