//! A temporary git index that lists selected files of a commit, so that git can check out just those files.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use super::cleanup;
use super::command::{Git, GitError};
use super::listing::Blob;
use super::mirror::Mirror;

pub(super) struct Index {
    mirror: Mirror,
    /// The directory that holds the index file and serves as git's work tree. It contains no `.gitattributes` files, so
    /// git reads the attributes from the index, as it does during a clone.
    dir: PathBuf,
}

impl Index {
    /// Creates an index of `blobs` in the directory `dir`, which must not exist yet.
    pub(super) async fn create(mirror: &Mirror, dir: PathBuf, blobs: &[(&OsString, &Blob)]) -> Result<Self, GitError> {
        tokio::fs::create_dir_all(&dir).await?;
        // Delete `info/attributes`, with which older releases turned off all conversions of `.gitattributes`.
        cleanup::remove_file(&mirror.dir.join("info/attributes")).await;
        let index = Self { mirror: mirror.clone(), dir };
        let mut entries = Vec::new();
        for (path, Blob { mode, id }) in blobs {
            let mut entry = OsString::from(format!("{mode:o} {id}\t"));
            entry.push(path);
            entries.push(entry);
        }
        if !entries.is_empty() {
            index.git(&["update-index", "--add", "-z", "--index-info"]).input(&entries, 0).output().await?;
        }
        Ok(index)
    }

    pub(super) fn git(&self, args: &[&str]) -> Git {
        self.mirror.git(args).env("GIT_WORK_TREE", &self.dir).env("GIT_INDEX_FILE", self.dir.join("index"))
    }

    /// Checks out `paths` into the directory `target`, where they must not exist yet. `blob_bytes` is the size of their
    /// blobs before any conversion.
    pub(super) async fn write(&self, paths: &[OsString], blob_bytes: u64, target: &Path) -> Result<(), GitError> {
        // `join("")` adds the trailing slash that `--prefix` needs.
        let write = self.git(&["checkout-index", "-z", "--stdin", "--prefix"]).args([target.join("")]);
        // Allow three times the blobs' size in extra memory. Git can hold a blob, its delta base and the converted file
        // at once.
        let write = write.with_extra_memory(blob_bytes.saturating_mul(3)).with_files_of_at_most(self.mirror.bytes_max);
        match write.input(paths, 0).output().await {
            // Remove the coordinator's directory from the message, because the commit's author reads it.
            Err(GitError::Failed(said)) => Err(GitError::Failed(said.replace(&*target.join("").to_string_lossy(), ""))),
            written => written.map(drop),
        }
    }
}
