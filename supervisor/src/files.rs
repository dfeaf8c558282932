//! Walks and deletes directory trees of any depth, without following symbolic links.

use std::ffi::{CStr, CString, OsStr};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path};
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::fs::{AtFlags, Dir, Mode, OFlags, RenameFlags, Timespec, Timestamps, UTIME_OMIT};
use rustix::io::Errno;

/// How many directory entries are read into memory at once. Their names take some tens of KiB.
const NAMES_MAX: usize = 512;

/// Whether `open` might follow links despite `O_NOFOLLOW`. It is set under an alternative container runtime, because
/// gVisor ignores `O_NOFOLLOW` in combination with `O_DIRECTORY`.
pub static MAY_FOLLOW_LINKS: AtomicBool = AtomicBool::new(false);

/// Opens a directory. The last component must not be a link.
pub fn open_dir(at: impl AsFd, name: impl rustix::path::Arg) -> Result<OwnedFd, Errno> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    name.into_with_c_str(|name| {
        if MAY_FOLLOW_LINKS.load(Ordering::Relaxed) && rustix::fs::readlinkat(&at, name, Vec::new()).is_ok() {
            return Err(Errno::LOOP);
        }
        rustix::fs::openat(&at, name, flags, Mode::empty())
    })
}

/// Opens the parent directory of `path`, without following symbolic links.
pub fn open_parent(root: impl AsFd, path: &Path) -> Result<OwnedFd, Errno> {
    open_below(root, path.parent().unwrap_or(Path::new("")))
}

/// Opens a directory by its path. No link is followed.
pub fn open_below(root: impl AsFd, path: &Path) -> Result<OwnedFd, Errno> {
    let mut directory = open_dir(root, ".")?;
    for component in path.components() {
        match component {
            Component::Normal(name) => directory = open_dir(&directory, name)?,
            Component::RootDir | Component::CurDir => {}
            Component::ParentDir | Component::Prefix(_) => return Err(Errno::INVAL),
        }
    }
    Ok(directory)
}

/// The entries of a directory, at most `NAMES_MAX` of them, without `.` and `..`.
fn some_names(directory: impl AsFd) -> Result<Vec<CString>, Errno> {
    let mut names = Vec::new();
    for entry in Dir::read_from(directory)? {
        let entry = entry?;
        if !is_dots(entry.file_name()) {
            names.push(entry.file_name().to_owned());
        }
        if names.len() == NAMES_MAX {
            break;
        }
    }
    Ok(names)
}

/// Whether a name is `.` or `..`.
pub fn is_dots(name: &CStr) -> bool {
    matches!(name.to_bytes(), b"." | b"..")
}

/// Whether a directory is empty.
pub fn is_empty(directory: impl AsFd) -> Result<bool, Errno> {
    Ok(some_names(directory)?.is_empty())
}

/// Removes everything in a directory. `Err` names what could not be removed, a mount point for instance.
///
/// Memory use does not depend on the tree's depth. Instead of recursing, this function moves each non-empty
/// subdirectory up into `directory`, and empties it there.
pub fn empty(directory: impl AsFd) -> Result<(), String> {
    let directory = directory.as_fd();
    let mut moved = 0_u64;
    let explain = |name: &CStr, error: Errno| format!("{}: {error}", name.to_string_lossy());
    loop {
        let names = some_names(directory).map_err(|error| error.to_string())?;
        if names.is_empty() {
            return Ok(());
        }
        for name in names {
            // Retry until the entry is gone. If it is a non-empty directory, each iteration removes one batch of its
            // contents.
            while let Err(error) = remove_shallow(directory, &name) {
                if error != Errno::NOTEMPTY {
                    return Err(explain(&name, error));
                }
                let below = open_dir(directory, &name).map_err(|error| explain(&name, error))?;
                for inner in some_names(&below).map_err(|error| explain(&name, error))? {
                    match remove_shallow(&below, &inner) {
                        Err(Errno::NOTEMPTY) => {
                            move_up(&below, &inner, directory, &mut moved).map_err(|error| explain(&inner, error))?;
                        }
                        removed => removed.map_err(|error| explain(&inner, error))?,
                    }
                }
            }
        }
    }
}

/// Removes one file, or a directory with all below it.
pub fn remove(directory: impl AsFd, name: &CStr) -> Result<(), String> {
    let directory = directory.as_fd();
    let explain = |error: Errno| format!("{}: {error}", name.to_string_lossy());
    match remove_shallow(directory, name) {
        Err(Errno::NOTEMPTY) => {
            let below = open_dir(directory, name).map_err(explain)?;
            empty(&below)?;
            remove_shallow(directory, name).map_err(explain)
        }
        removed => removed.map_err(explain),
    }
}

/// Removes a file or an empty directory. A missing one is not an error.
fn remove_shallow(directory: impl AsFd, name: &CStr) -> Result<(), Errno> {
    let directory = directory.as_fd();
    match rustix::fs::unlinkat(directory, name, AtFlags::empty()) {
        // The errors of `unlink` for a directory: Linux returns `EISDIR`, and POSIX specifies `EPERM`.
        Err(Errno::ISDIR | Errno::PERM) => match rustix::fs::unlinkat(directory, name, AtFlags::REMOVEDIR) {
            Err(Errno::NOENT) => Ok(()),
            Err(Errno::EXIST) => Err(Errno::NOTEMPTY),
            Err(Errno::NOTDIR) => Err(Errno::PERM),
            removed => removed,
        },
        Err(Errno::NOENT) => Ok(()),
        removed => removed,
    }
}

fn move_up(from: impl AsFd, name: &CStr, to: impl AsFd, moved: &mut u64) -> Result<(), Errno> {
    loop {
        *moved += 1;
        let unused = format!(".longshore-removed-{moved}");
        match rustix::fs::renameat_with(&from, name, &to, unused, RenameFlags::NOREPLACE) {
            Err(Errno::EXIST) => {}
            renamed => return renamed,
        }
    }
}

/// Removes a file, and preserves the modification time of its parent directory.
pub fn unlink_unseen(directory: impl AsFd, name: impl rustix::path::Arg) -> Result<(), Errno> {
    let before = rustix::fs::fstat(&directory)?;
    rustix::fs::unlinkat(&directory, name, AtFlags::empty())?;
    set_mtime(directory, before.st_mtime, i64::try_from(before.st_mtime_nsec).unwrap_or(0))
}

/// Sets an open file's modification time, and leaves its access time unchanged.
pub fn set_mtime(file: impl AsFd, seconds: i64, nanos: i64) -> Result<(), Errno> {
    rustix::fs::futimens(file, &mtime(seconds, nanos))
}

/// The timestamps that set only a modification time.
pub fn mtime(seconds: i64, nanos: i64) -> Timestamps {
    Timestamps {
        last_access: Timespec { tv_sec: 0, tv_nsec: UTIME_OMIT },
        last_modification: Timespec { tv_sec: seconds, tv_nsec: nanos },
    }
}

/// Formats a file name for error messages.
pub fn shown(name: &CStr) -> String {
    OsStr::from_bytes(name.to_bytes()).to_string_lossy().into_owned()
}
