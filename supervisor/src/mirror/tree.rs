//! An open directory or file. Paths are resolved beneath it one component at a time, and never through a link.

use std::ffi::OsStr;
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use rustix::fs::{CWD, Mode, OFlags, mkdirat, openat};
use rustix::io::Errno;

use super::meta::stat;
use super::{FileKind, Meta, RelativePath};

/// The name of a directory within itself.
const ITSELF: &[u8] = b".";

/// A directory with all that is below it, or a single regular file.
#[derive(Debug)]
pub struct Tree {
    /// The root if that is a directory, and otherwise the root's parent.
    directory: OwnedFd,
    /// The root's name in `directory`.
    name: Vec<u8>,
    pub(super) origin: Origin,
}

/// Where the files come from that are written to a tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The user's files keep all of their permission bits.
    User,
    /// A container's files lose their setuid and setgid bits.
    Container,
}

/// A name in an open directory.
pub(super) struct Location<'a> {
    pub(super) parent: OwnedFd,
    pub(super) name: &'a [u8],
}

impl Tree {
    /// Opens an absolute path, and fails if any component is a link. With `creates`, missing components become
    /// directories.
    pub fn open(path: &Path, origin: Origin, creates: bool) -> io::Result<Self> {
        let mut directory = enter(CWD, b"/")?;
        let mut names = path.iter().skip(1).map(OsStr::as_bytes).peekable();
        while let Some(name) = names.next() {
            if creates && stat(&directory, name).is_err_and(|error| error == Errno::NOENT) {
                let made = mkdirat(&directory, name, Mode::from_raw_mode(0o755));
                made.or_else(|error| if error == Errno::EXIST { Ok(()) } else { Err(error) })?;
            }
            match Meta::of(&stat(&directory, name)?).kind {
                FileKind::File if names.peek().is_none() => return Ok(Self { directory, name: name.to_vec(), origin }),
                FileKind::Special => {
                    return Err(io::Error::new(ErrorKind::InvalidInput, "it is a socket, a pipe or a device"));
                }
                _ => directory = enter(&directory, name)?,
            }
        }
        Ok(Self { directory, name: ITSELF.to_vec(), origin })
    }

    /// Whether the root is a single file.
    pub fn is_file(&self) -> bool {
        self.name != ITSELF
    }

    /// The free space of the tree's file system.
    pub fn free_bytes(&self) -> io::Result<u64> {
        let disk = rustix::fs::fstatvfs(&self.directory)?;
        Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
    }

    pub(super) fn locate<'a>(&'a self, path: &'a RelativePath) -> Result<Location<'a>, Errno> {
        if path.is_root() {
            return Ok(Location { parent: enter(&self.directory, ITSELF)?, name: &self.name });
        }
        let mut names = path.components();
        let name = names.next_back().unwrap_or_default();
        // Entering the root fails if that is a file, so the file's neighbours are out of reach.
        let parent = names.try_fold(enter(&self.directory, &self.name)?, enter)?;
        Ok(Location { parent, name })
    }
}

fn enter(directory: impl AsFd, name: &[u8]) -> Result<OwnedFd, Errno> {
    open(directory, name, OFlags::PATH | OFlags::DIRECTORY)
}

/// Never follows a link, and never waits for a pipe. A new file is private.
pub(super) fn open(directory: impl AsFd, name: &[u8], flags: OFlags) -> Result<OwnedFd, Errno> {
    let always = OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
    openat(directory, name, flags | always, Mode::RUSR | Mode::WUSR)
}
