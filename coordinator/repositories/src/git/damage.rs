//! Recognises a mirror that a power cut or a bad disk has damaged, and removes it. The next fetch makes a new one.
//!
//! These checks read the whole mirror, so they run only after git has failed. They do not use `git fsck`, which also
//! rejects objects that the remote really has: such a mirror would be fetched again and again.

use std::fs;
use std::path::{Path, PathBuf};

use longshore_protocol::process::blocking;
use walkdir::{DirEntry, WalkDir};

use super::cleanup;
use super::command::{Git, GitError};

/// Deletes the mirror if it is damaged. Returns whether the mirror is gone afterwards.
pub(super) async fn remove_if_damaged(dir: &Path) -> Result<bool, GitError> {
    if !dir.exists() {
        return Ok(true);
    }
    let Err(GitError::Failed(reason)) = verify(dir).await else { return Ok(false) };
    tracing::warn!(mirror = %dir.display(), reason, "a mirror is damaged, and is fetched again");
    // Delete `HEAD` first, so that the directory no longer counts as a repository even if its removal is interrupted.
    cleanup::remove_file(&dir.join("HEAD")).await;
    tokio::fs::remove_dir_all(dir).await?;
    Ok(true)
}

/// Checks the mirror's configuration, objects and packs. [`GitError::Failed`] says what is damaged.
async fn verify(dir: &Path) -> Result<(), GitError> {
    let git = |args: &[&str]| Git::of(dir).env("GIT_REF_PARANOIA", "1").args(args);
    git(&["config", "--local", "core.bare"]).run_in_time().await?;
    git(&["rev-list", "--all", "--objects", "--quiet"]).run_in_time().await?;
    let objects = dir.join("objects");
    for pack in blocking(move || packs_in(&objects)).await? {
        git(&["verify-pack"]).args([pack]).run_in_time().await?;
    }
    Ok(())
}

/// Lists the pack files. Fails if any file is empty, because git would treat an empty object file as present.
fn packs_in(objects: &Path) -> Result<Vec<PathBuf>, GitError> {
    let files = WalkDir::new(objects).into_iter().flatten().filter(|entry| entry.file_type().is_file());
    let mut packs = Vec::new();
    for path in files.map(DirEntry::into_path) {
        if path.metadata()?.len() == 0 {
            return Err(GitError::Failed(format!("{} is empty", path.display())));
        }
        if path.extension().is_some_and(|end| end == "pack") {
            packs.push(path);
        }
    }
    Ok(packs)
}

/// Deletes what a killed git process leaves behind: partial packs, and lock files that would fail every later fetch.
pub(super) fn remove_leftovers(dir: &Path) {
    for entry in WalkDir::new(dir).into_iter().flatten() {
        let name = entry.file_name().to_string_lossy();
        let is_half = name.starts_with("tmp_") && entry.path().starts_with(dir.join("objects"));
        if is_half || entry.path().extension().is_some_and(|end| end == "lock") {
            cleanup::log_failure(entry.path(), fs::remove_file(entry.path()));
        }
    }
}
