//! Deletes files where a failure must not fail the caller's work.

use std::path::Path;
use std::{fs, io};

use longshore_protocol::files::unless_missing;
use longshore_protocol::process::blocking;

/// Deletes a directory with its contents, if it exists. A failure is logged.
pub async fn remove_directory(dir: &Path) {
    let dir = dir.to_owned();
    blocking(move || log_failure(&dir, fs::remove_dir_all(&dir))).await;
}

/// Deletes a file, if it exists. A failure is logged.
pub(super) async fn remove_file(file: &Path) {
    log_failure(file, tokio::fs::remove_file(file).await);
}

/// Logs why `path` could not be deleted, unless it was already gone.
pub(super) fn log_failure(path: &Path, removed: io::Result<()>) {
    if let Err(error) = unless_missing(removed) {
        tracing::warn!(%error, path = %path.display(), "cannot delete files of a repository");
    }
}
