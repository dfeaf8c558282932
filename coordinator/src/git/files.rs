//! Writes the files of one commit, within limits.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use super::command::GitError;
use super::mirror::Mirror;
use crate::format;

/// Files and directories of a commit with its submodules. Ten small trees that name each other can stand for billions.
const ENTRIES_MAX: u64 = 500_000;

/// How much has been checked out.
#[derive(Clone, Copy, Default)]
pub(crate) struct Size {
    pub(crate) entries: u64,
    pub(crate) bytes: u64,
}

/// A submodule: its path and its commit.
pub(super) type Link = (PathBuf, String);

/// Makes a directory, which its index describes, equal to a commit. Nothing is written if `size` would grow too much.
pub(super) async fn write_files(
    mirror: &Mirror,
    commit: &str,
    (files, index): (&Path, &Path),
    size: &mut Size,
) -> Result<Vec<Link>, GitError> {
    let (list, mut links) = (mirror.git(&["ls-tree", "-r", "-t", "-l", "-z", commit]).output().await?, Vec::new());
    for line in list.split(|byte| *byte == 0) {
        let Some(tab) = memchr::memchr(b'\t', line) else { continue };
        let about = String::from_utf8_lossy(&line[..tab]);
        let [_, kind, id, bytes] = about.split_whitespace().collect::<Vec<_>>()[..] else { continue };
        (size.entries, size.bytes) = (size.entries + 1, size.bytes.saturating_add(bytes.parse().unwrap_or(0)));
        if kind == "commit" {
            links.push((PathBuf::from(OsStr::from_bytes(&line[tab + 1..])), id.to_owned()));
        }
    }
    if size.entries > ENTRIES_MAX {
        return Err(GitError::TooLarge(format!("the commit has more than {} files", format::count(ENTRIES_MAX))));
    }
    if size.bytes > mirror.bytes_max {
        let limit = format::bytes(mirror.bytes_max);
        return Err(GitError::TooLarge(format!("the files of the commit have more than {limit} (--repository-bytes)")));
    }
    let write = mirror.git(&["read-tree", "-u", "--reset", commit]);
    write.env("GIT_WORK_TREE", files).env("GIT_INDEX_FILE", index).output().await?;
    // A tree can have one name twice, as a directory and as a link. We would write and remove behind that link.
    let is_in_place = |path: &Path| files.join(path).canonicalize().is_ok_and(|real| real == files.join(path));
    match links.iter().find(|(path, _)| !is_in_place(path)) {
        Some((path, _)) => Err(GitError::Failed(format!("the submodule `{}` is behind a link", path.display()))),
        None => Ok(links),
    }
}
