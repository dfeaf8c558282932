//! Lists the files and submodules of a commit, and rejects a tree that is not safe to write.

use std::collections::{BTreeMap, HashMap};
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;

use longshore_protocol::process::blocking;
use longshore_wire::format;

use super::command::GitError;
use super::mirror::Mirror;

/// The limit of files and directories in a commit, including submodules. Ten small trees that refer to each other can
/// expand to billions of entries (a "git bomb").
const ENTRIES_MAX: u64 = 500_000;

const SYMLINK_MODE: u32 = 0o120_000;

/// The size of a checkout.
#[derive(Clone, Copy, Default)]
pub struct Size {
    /// The number of files and directories.
    pub entries: u64,
    /// The sum of the sizes of the files.
    pub bytes: u64,
}

/// A file or a symbolic link, as git stores it.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Blob {
    pub(super) mode: u32,
    pub(super) id: String,
}

/// The files and submodules of a commit.
///
/// INVARIANT: each path occurs once, has only directories above it, and has no `.`, `..` or `.git`. So writing or
/// removing a path never follows a symbolic link, and never leaves the checkout.
#[derive(Default)]
pub(super) struct Listing {
    pub(super) blobs: BTreeMap<OsString, Blob>,
    /// The commit of each submodule.
    pub(super) gitlinks: BTreeMap<OsString, String>,
}

impl Listing {
    /// Lists a commit's files and submodules, and adds the number of entries to `size`.
    pub(super) async fn of(mirror: &Mirror, commit: &str, size: &mut Size) -> Result<Self, GitError> {
        let list = mirror.git(&["ls-tree", "-r", "-t", "-z", commit]).output().await?;
        size.entries += memchr::memchr_iter(0, &list).count() as u64;
        if size.entries > ENTRIES_MAX {
            return Err(GitError::TooLarge(format!("the commit has more than {} files", format::count(ENTRIES_MAX))));
        }
        blocking(move || Self::parse(&list)).await
    }

    fn parse(list: &[u8]) -> Result<Self, GitError> {
        let mut blobs = Vec::new();
        let mut gitlinks = BTreeMap::new();
        let mut kinds = HashMap::new();
        for line in list.split(|byte| *byte == 0) {
            let Some(tab) = memchr::memchr(b'\t', line) else { continue };
            let path = &line[tab + 1..];
            let invalid =
                || GitError::Failed(format!("the commit has the invalid or repeated path `{}`", path.escape_ascii()));
            let fields = str::from_utf8(&line[..tab]).map_err(|_| invalid())?;
            let (mode, rest) = fields.split_once(' ').ok_or_else(invalid)?;
            let (kind, id) = rest.split_once(' ').ok_or_else(invalid)?;
            let slash = memchr::memrchr(b'/', path);
            let name = &path[slash.map_or(0, |at| at + 1)..];
            let is_reserved = matches!(name, b"" | b"." | b"..") || name.eq_ignore_ascii_case(b".git");
            let is_in_directory = slash.is_none_or(|at| kinds.get(&path[..at]) == Some(&"tree"));
            if is_reserved || !is_in_directory || kinds.insert(path, kind).is_some() {
                return Err(invalid());
            }
            if kind == "blob" {
                let mode = u32::from_str_radix(mode, 8).map_err(|_| invalid())?;
                blobs.push((OsStr::from_bytes(path).to_owned(), Blob { mode, id: id.to_owned() }));
            } else if kind == "commit" {
                gitlinks.insert(OsStr::from_bytes(path).to_owned(), id.to_owned());
            }
        }
        Ok(Self { blobs: blobs.into_iter().collect(), gitlinks })
    }

    /// Parses the commit's file `name`, which is in git's config format, and returns its keys and values in order. The
    /// result is empty if the commit has no such file.
    pub(super) async fn config(&self, mirror: &Mirror, name: &str) -> Result<Vec<(String, String)>, GitError> {
        let Some(blob) = self.blobs.get(OsStr::new(name)) else { return Ok(Vec::new()) };
        let read = mirror.git(&["config", "--no-includes", "--list", "-z", "--blob", &blob.id]);
        let text = read.in_bounded_memory().at_most(1 << 20).text().await.map_err(|error| match error {
            GitError::Failed(said) => GitError::Failed(format!("`{name}` cannot be read: {said}")),
            other => other,
        })?;
        let entries = text.split('\0').filter_map(|entry| entry.split_once('\n'));
        Ok(entries.map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
    }
}

impl Blob {
    pub(super) fn is_symlink(&self) -> bool {
        self.mode == SYMLINK_MODE
    }
}

impl Size {
    /// Fails if the checkout would exceed `bytes_max` with `more` bytes.
    pub(super) fn check_room(self, more: u64, bytes_max: u64) -> Result<(), GitError> {
        if self.bytes.saturating_add(more) <= bytes_max {
            return Ok(());
        }
        let limit = format::bytes(bytes_max);
        Err(GitError::TooLarge(format!("the files of the commit have more than {limit} (--repository-bytes)")))
    }
}
