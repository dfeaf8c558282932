//! A file that is unlinked to make room for a secret's file, and is restored after the command. Meanwhile it has no
//! name, so the command can neither copy nor delete it.

use std::ffi::{CString, OsStr};
use std::fs::{File, FileTimes, Permissions};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};

use rustix::fs::{AtFlags, FileType, Gid, Mode, OFlags, Uid, chownat, openat, readlinkat, statat, symlinkat, unlinkat};
use rustix::io::Errno;

pub(crate) enum Displaced {
    File(File),
    Link { target: CString, uid: u32, gid: u32 },
}

impl Displaced {
    /// Unlinks a file and keeps it for later. Returns `None` if no file has this name.
    pub(crate) fn take(directory: impl AsFd, name: &OsStr) -> io::Result<Option<Self>> {
        let found = match statat(&directory, name, AtFlags::SYMLINK_NOFOLLOW) {
            Err(Errno::NOENT) => return Ok(None),
            found => found?,
        };
        let displaced = match FileType::from_raw_mode(found.st_mode) {
            FileType::RegularFile => {
                let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
                Self::File(openat(&directory, name, flags, Mode::empty())?.into())
            }
            FileType::Symlink => {
                Self::Link { target: readlinkat(&directory, name, Vec::new())?, uid: found.st_uid, gid: found.st_gid }
            }
            _ => return Err(io::Error::other("a directory, device, pipe or socket is there")),
        };
        unlinkat(&directory, name, AtFlags::empty())?;
        Ok(Some(displaced))
    }

    /// Restores the file with its content, owner, mode and time.
    pub(crate) fn put_back(self, directory: impl AsFd, name: &OsStr) -> io::Result<()> {
        match self {
            Self::File(mut old) => {
                let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
                let about = old.metadata()?;
                let mut new = File::from(openat(&directory, name, flags, Mode::empty())?);
                io::copy(&mut old, &mut new)?;
                fchown(&new, Some(about.uid()), Some(about.gid()))?;
                new.set_permissions(Permissions::from_mode(about.mode()))?;
                new.set_times(FileTimes::new().set_modified(about.modified()?))
            }
            Self::Link { target, uid, gid } => {
                symlinkat(&target, &directory, name)?;
                let uid = Some(Uid::from_raw(uid));
                let gid = Some(Gid::from_raw(gid));
                Ok(chownat(&directory, name, uid, gid, AtFlags::SYMLINK_NOFOLLOW)?)
            }
        }
    }
}
