//! Removes socket files: a commit does not keep them, so the next command must not see them either. If this requires
//! scanning the whole file system, the scan also records files that could make a commit fail.

use std::collections::HashSet;
use std::ffi::OsStr;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use longshore_supervisor::wire::{Clean, Contents};
use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags};
use rustix::io::Errno;

use crate::files;
use crate::mounts;
use crate::watch::whole;

/// Removes the listed sockets, or searches the whole root file system for them. The parent directories keep their
/// modification times, as they would in a container that is made from a commit. `began` is when this container began,
/// in milliseconds since the Unix epoch.
pub(super) fn remove(clean: &Clean, began: u64, contents: &mut Option<Contents>) -> Result<(), String> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let root = rustix::fs::open("/", flags, Mode::empty()).map_err(|error| format!("/: {error}"))?;
    if let Some(listed) = &clean.sockets {
        return listed.iter().try_for_each(|path| {
            remove_listed(root.as_fd(), Path::new(path)).map_err(|error| format!("the socket {path}: {error}"))
        });
    }
    let mut found = Contents::default();
    search(root.as_fd(), began, &mut found)?;
    *contents = Some(found);
    Ok(())
}

/// Removes one socket that the worker has listed. The list is only a guess, so a path that is missing or is not a
/// socket is ignored.
fn remove_listed(root: impl AsFd, path: &Path) -> Result<(), Errno> {
    let Some(name) = path.file_name() else { return Ok(()) };
    let found = files::open_parent(root, path).and_then(|parent| {
        let stat = rustix::fs::statat(&parent, name, AtFlags::SYMLINK_NOFOLLOW)?;
        Ok((parent, FileType::from_raw_mode(stat.st_mode)))
    });
    match found {
        Ok((parent, FileType::Socket)) => files::unlink_unseen(parent, name),
        Ok(_) | Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Searches every directory of the root file system for sockets, and skips other mounts. No other process is running,
/// so no directory can be replaced by a link during the search.
fn search(root: impl AsFd, began: u64, contents: &mut Contents) -> Result<(), String> {
    let root = root.as_fd();
    if let Ok(disk) = rustix::fs::fstatvfs(root) {
        contents.note_disk(&disk);
    }
    // Recognize mount points by their paths. Comparing device numbers would miss a bind mount from the same file
    // system.
    let mounted: HashSet<PathBuf> = mounts::read().into_iter().map(|mount| mount.at).collect();
    let mut pending = vec![PathBuf::from(".")];
    while let Some(path) = pending.pop() {
        let is_root = path == Path::new(".");
        if !is_root && mounted.contains(&Path::new("/").join(path.strip_prefix(".").unwrap_or(&path))) {
            continue;
        }
        // Fail on any directory that cannot be scanned, even if its path is merely too long for the kernel, because it
        // might contain sockets.
        look_into(root, &path, began, &mut pending, contents)
            .map_err(|error| format!("{}: {error}", path.display()))?;
    }
    Ok(())
}

fn look_into(
    root: impl AsFd,
    path: &Path,
    began: u64,
    pending: &mut Vec<PathBuf>,
    contents: &mut Contents,
) -> Result<(), Errno> {
    let directory = files::open_dir(root, path)?;
    for entry in Dir::read_from(&directory)? {
        let entry = entry?;
        let name = entry.file_name();
        if files::is_dots(name) {
            continue;
        }
        let kind = match entry.file_type() {
            FileType::Unknown => {
                FileType::from_raw_mode(rustix::fs::statat(&directory, name, AtFlags::SYMLINK_NOFOLLOW)?.st_mode)
            }
            known => known,
        };
        let inside = path.join(OsStr::from_bytes(name.to_bytes()));
        contents.add_name(&inside);
        match kind {
            FileType::Directory => pending.push(inside),
            FileType::Socket => files::unlink_unseen(&directory, name)?,
            FileType::RegularFile => {
                let stat = rustix::fs::statat(&directory, name, AtFlags::SYMLINK_NOFOLLOW)?;
                // Count only the files whose ctime is later than the container's start, because a commit writes only
                // new and changed files. Changing a file of the image gives it a new inode with a new ctime.
                if latest_ms(stat.st_ctime, stat.st_ctime_nsec) >= began {
                    contents.add_file(&inside, whole(stat.st_size), whole(stat.st_blocks), whole(stat.st_nlink));
                }
            }
            _ => {}
        }
    }
    Ok(())
}

/// Converts a file timestamp to milliseconds, choosing the latest time that it could mean. Some file systems truncate
/// timestamps to whole seconds.
fn latest_ms(seconds: i64, nanoseconds: u64) -> u64 {
    let ms = if nanoseconds == 0 { 999 } else { nanoseconds / 1_000_000 };
    u64::try_from(seconds).unwrap_or(0).saturating_mul(1000).saturating_add(ms)
}
