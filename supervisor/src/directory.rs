//! Opens directories, resolving their paths as a process in the container would. Missing directories can be created.
//!
//! A path is opened one component at a time, so each directory's real path, without links, is known.

use std::ffi::OsStr;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use longshore_supervisor::injection::{Walk, WalkError};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use rustix::process::{Gid, Uid};

use crate::files;

/// The user and group that own newly created files and directories.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Owner {
    pub(crate) uid: u32,
    pub(crate) gid: u32,
}

impl Owner {
    pub(crate) fn ids(self) -> (Option<Uid>, Option<Gid>) {
        (Some(Uid::from_raw(self.uid)), Some(Gid::from_raw(self.gid)))
    }
}

/// An open directory.
pub(crate) struct Directory {
    /// The directory's absolute path, with all symbolic links resolved.
    pub(crate) path: PathBuf,
    pub(crate) opened: OwnedFd,
}

impl Directory {
    /// The container's root.
    pub(crate) fn root() -> Result<Self, Errno> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        Ok(Self { path: PathBuf::from("/"), opened: rustix::fs::open("/", flags, Mode::empty())? })
    }

    /// Opens the directory at `path`, relative to this directory. If `owner` is given, missing directories are created
    /// with that owner. `is_own_link` is called with the path of each symbolic link, and returns true if the link must
    /// not be followed.
    pub(crate) fn enter(
        &self,
        path: &Path,
        owner: Option<Owner>,
        is_own_link: impl Fn(&Path) -> bool,
    ) -> Result<Self, WalkError> {
        let mut at = Self { path: self.path.clone(), opened: open(self, ".")? };
        let mut walk = Walk::new(path);
        while let Some(name) = walk.next() {
            if name == ".." {
                if !at.path.pop() {
                    return Err(walk.leads_out());
                }
                at.opened = open(&at, "..")?;
                continue;
            }
            let path = at.path.join(&name);
            at = match files::open_dir(&at.opened, &name) {
                Ok(opened) => Self { path, opened },
                Err(Errno::NOENT) if owner.is_some() => Self { opened: at.make(&name, owner)?, path },
                // `open` returns these errors for a symbolic link that it was told not to follow.
                Err(Errno::NOTDIR | Errno::LOOP) => {
                    let Ok(to) = rustix::fs::readlinkat(&at.opened, &name, Vec::new()) else {
                        return Err(WalkError::NoDirectory(path));
                    };
                    if is_own_link(&path) {
                        return Err(WalkError::OwnLink(path));
                    }
                    let to = Path::new(OsStr::from_bytes(to.as_bytes()));
                    walk.follow(path, to)?;
                    if to.is_absolute() { Self::root().map_err(io::Error::from)? } else { at }
                }
                Err(error) => return Err(io::Error::from(error).into()),
            };
        }
        Ok(at)
    }

    fn make(&self, name: &OsStr, owner: Option<Owner>) -> io::Result<OwnedFd> {
        rustix::fs::mkdirat(&self.opened, name, Mode::from_raw_mode(0o755))?;
        let made = files::open_dir(&self.opened, name)?;
        if let Some((uid, gid)) = owner.map(Owner::ids) {
            rustix::fs::fchown(&made, uid, gid)?;
        }
        Ok(made)
    }
}

fn open(directory: &Directory, name: &str) -> io::Result<OwnedFd> {
    Ok(files::open_dir(&directory.opened, name)?)
}
