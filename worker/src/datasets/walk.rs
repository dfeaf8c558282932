//! Lists the files of a data set in a fixed order, with the metadata that shows every change.

use std::ffi::OsString;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use longshore_protocol::BlobHash;
use rustix::fs::{AtFlags, CWD, FileType, Statx, StatxAttributes, StatxFlags, statx};
use tokio_util::sync::CancellationToken;

/// A file, directory or link of a data set.
pub(super) struct Entry {
    /// The path below the data set's directory.
    pub(super) name: PathBuf,
    pub(super) stat: Statx,
}

impl Entry {
    pub(super) fn kind(&self) -> FileType {
        FileType::from_raw_mode(self.stat.stx_mode.into())
    }

    /// A hash that changes whenever the entry does. It covers the ctime, which no program can set.
    pub(super) fn identity(&self) -> blake3::Hash {
        let Statx { stx_ino, stx_size, stx_mode, stx_mtime, stx_ctime, .. } = self.stat;
        let mut hasher = blake3::Hasher::new();
        for number in [stx_ino, stx_size, stx_mode.into()] {
            hasher.update(&number.to_le_bytes());
        }
        for time in [stx_mtime, stx_ctime] {
            hasher.update(&time.tv_sec.to_le_bytes()).update(&time.tv_nsec.to_le_bytes());
        }
        hasher.update(self.name.as_os_str().as_bytes()).finalize()
    }
}

/// Calls `visit` for the directory and all that it contains, without following links. Returns the directory's stamp,
/// which is the hash of all identities.
pub(super) fn walk(
    dir: &Path,
    stop: &CancellationToken,
    mut visit: impl FnMut(Entry) -> io::Result<()>,
) -> io::Result<BlobHash> {
    let mut stamp = blake3::Hasher::new();
    stamp.update(dir.as_os_str().as_bytes());
    let mut pending = vec![PathBuf::new()];
    while let Some(name) = pending.pop() {
        check_stop(stop)?;
        let path = dir.join(&name);
        let is_top = name.as_os_str().is_empty();
        let entry = Entry { stat: stat(CWD, &path).map_err(at(&path))?, name };
        // A container gets only the directory's own mount, because older Engines leave the ones below it writable.
        if !is_top && entry.stat.stx_attributes.contains(StatxAttributes::MOUNT_ROOT) {
            return Err(io::Error::other(format!(
                "{} is a mount point, so it must be a data set of its own",
                path.display()
            )));
        }
        if entry.kind() == FileType::Directory {
            let children = children(&path, is_top)?;
            pending.extend(children.into_iter().rev().map(|child| entry.name.join(child)));
        }
        stamp.update(entry.identity().as_bytes());
        visit(entry)?;
    }
    Ok(BlobHash::finish(&stamp))
}

fn children(dir: &Path, is_top: bool) -> io::Result<Vec<OsString>> {
    let names = dir.read_dir().and_then(|entries| entries.map(|entry| Ok(entry?.file_name())).collect());
    let mut names: Vec<OsString> = names.map_err(at(dir))?;
    if is_top && names.is_empty() {
        return Err(empty(dir));
    }
    names.sort_unstable();
    Ok(names)
}

/// Resolves the links in a data set's path. Fails if the directory is missing or empty.
pub(super) fn locate(dir: &Path) -> io::Result<PathBuf> {
    let real = dir.canonicalize().map_err(at(dir))?;
    real.read_dir().map_err(at(dir))?.next().map(|_| real).ok_or_else(|| empty(dir))
}

/// A mount point without its disk looks like an empty directory. Steps would fail on it as if by their own fault.
fn empty(dir: &Path) -> io::Error {
    io::Error::other(format!("{} is empty; is its disk mounted?", dir.display()))
}

/// Reads metadata from the server of a network file system, and not from this host's cache of it.
pub(super) fn stat(from: impl AsFd, path: &Path) -> io::Result<Statx> {
    let flags = AtFlags::SYMLINK_NOFOLLOW | AtFlags::EMPTY_PATH | AtFlags::STATX_FORCE_SYNC;
    Ok(statx(from, path, flags, StatxFlags::BASIC_STATS)?)
}

pub(super) fn check_stop(stop: &CancellationToken) -> io::Result<()> {
    if stop.is_cancelled() { Err(io::Error::other("the scan was stopped")) } else { Ok(()) }
}

/// Adds a path to an error's message.
pub(super) fn at(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
