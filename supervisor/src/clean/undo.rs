//! Undoes what a step did to its container's files. The worker finds the changes, but the supervisor reverts them from
//! inside the container, because the layers of a mounted overlay must not be modified from outside.

use std::ffi::{CString, OsStr};
use std::fs::File;
use std::io::{self, Read as _};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use longshore_supervisor::attributes::{self, SELINUX_LABEL};
use longshore_supervisor::wire::{FileTime, Original, Undo};
use rustix::fs::{self, AtFlags, CWD, FileType, Gid, Mode, OFlags, Uid, XattrFlags};
use rustix::io::Errno;

use crate::files;

/// Applies the operations in `undo`. The file `originals` holds the contents of the files to restore.
pub(super) fn apply(undo: &Undo, originals: &Path) -> Result<(), String> {
    let root = files::open_dir(CWD, "/").map_err(|error| format!("/: {error}"))?;
    let contents = (undo.content_bytes() > 0).then(|| File::open(originals)).transpose();
    let contents = contents.map_err(|error| format!("{}: {error}", originals.display()))?;
    for path in &undo.added {
        at(path, |path| clear(&root, path).map(drop))?;
    }
    for (path, original) in &undo.restored {
        at(path, |path| restore(&root, path, original, contents.as_ref()))?;
    }
    for (path, FileTime { secs, nanos }) in &undo.times {
        at(path, |path| Ok(files::set_mtime(files::open_below(&root, path)?, *secs, *nanos)?))?;
    }
    Ok(())
}

fn at(path: &[u8], act: impl FnOnce(&Path) -> io::Result<()>) -> Result<(), String> {
    let path = Path::new(OsStr::from_bytes(path));
    act(path).map_err(|error| format!("/{}: {error}", path.display()))
}

/// Removes whatever exists at `path`. Returns the open parent directory and the file name.
fn clear(root: impl AsFd, path: &Path) -> io::Result<(impl AsFd, CString)> {
    let directory = files::open_parent(root, path)?;
    let name = name_of(path)?;
    files::remove(&directory, &name).map_err(io::Error::other)?;
    Ok((directory, name))
}

fn name_of(path: &Path) -> io::Result<CString> {
    let name = path.file_name().and_then(|name| CString::new(name.as_bytes()).ok());
    name.ok_or_else(|| io::Error::other("it names no file"))
}

fn restore(root: impl AsFd, path: &Path, original: &Original, contents: Option<&File>) -> io::Result<()> {
    if original.kind() == FileType::Directory {
        return restore_directory(root, path, original);
    }
    // Delete the file and create it again. A new inode keeps nothing that the step added, such as hard links or flags.
    let (directory, name) = clear(root, path)?;
    match original.kind() {
        FileType::RegularFile => {
            let how = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
            let mut file = File::from(fs::openat(&directory, &name, how, Mode::empty())?);
            let copied = contents.map_or(Ok(0), |contents| io::copy(&mut contents.take(original.bytes), &mut file))?;
            if copied != original.bytes {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            set_settings(&file, original)?;
        }
        FileType::Fifo => {
            fs::mknodat(&directory, &name, FileType::Fifo, Mode::empty(), 0)?;
            let how = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
            set_settings(fs::openat(&directory, &name, how, Mode::empty())?, original)?;
        }
        FileType::Symlink => {
            fs::symlinkat(&original.target[..], &directory, &name)?;
            let (user, group) = owner(original);
            fs::chownat(&directory, &name, user, group, AtFlags::SYMLINK_NOFOLLOW)?;
        }
        _ => return Err(io::ErrorKind::Unsupported.into()),
    }
    let times = files::mtime(original.modified.secs, original.modified.nanos);
    Ok(fs::utimensat(&directory, &name, &times, AtFlags::SYMLINK_NOFOLLOW)?)
}

fn restore_directory(root: impl AsFd, path: &Path, original: &Original) -> io::Result<()> {
    let directory = match files::open_below(&root, path) {
        Err(Errno::NOENT) => {
            let above = files::open_parent(&root, path)?;
            let name = name_of(path)?;
            fs::mkdirat(&above, &name, Mode::RWXU)?;
            files::open_dir(&above, &name)?
        }
        opened => opened?,
    };
    Ok(set_settings(directory, original)?)
}

/// Restores a file's owner, extended attributes and mode. The order matters: changing the owner clears file
/// capabilities and the setuid bit, and an ACL changes the mode.
fn set_settings(file: impl AsFd, original: &Original) -> Result<(), Errno> {
    let (user, group) = owner(original);
    fs::fchown(&file, user, group)?;
    // Read the file's current attributes, in order to remove those that the original lacks. Even a new file may have
    // attributes, inherited from its directory's default ACL.
    let mut others = attributes::read(&file)?;
    for (name, value) in &original.attributes {
        if others.remove(name).as_ref() != Some(value) {
            fs::fsetxattr(&file, &name[..], value, XattrFlags::empty())?;
        }
    }
    for name in others.keys().filter(|name| *name != SELINUX_LABEL) {
        fs::fremovexattr(&file, &name[..])?;
    }
    fs::fchmod(&file, Mode::from_raw_mode(original.mode))
}

fn owner(original: &Original) -> (Option<Uid>, Option<Gid>) {
    (Some(Uid::from_raw(original.owner.0)), Some(Gid::from_raw(original.owner.1)))
}
