//! Removes the files that a step added. The worker finds them, but may not change the layers of a mounted overlay.

use std::ffi::{CString, OsStr};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use longshore_supervisor::wire::{FileTime, Undo};
use rustix::fs::CWD;
use rustix::io::Errno;

use crate::files;

pub(super) fn apply(undo: &Undo) -> Result<(), String> {
    let root = files::open_dir(CWD, "/").map_err(|error| format!("/: {error}"))?;
    for path in &undo.added {
        let path = Path::new(OsStr::from_bytes(path));
        remove(&root, path).map_err(|reason| format!("/{}: {reason}", path.display()))?;
    }
    for (path, time) in &undo.times {
        let path = Path::new(OsStr::from_bytes(path));
        set_time(&root, path, *time).map_err(|error| format!("/{}: {error}", path.display()))?;
    }
    Ok(())
}

fn remove(root: impl AsFd, path: &Path) -> Result<(), String> {
    let name = path.file_name().and_then(|name| CString::new(name.as_bytes()).ok()).ok_or("it names no file")?;
    files::remove(files::open_parent(root, path).map_err(|error| error.to_string())?, &name)
}

fn set_time(root: impl AsFd, path: &Path, time: FileTime) -> Result<(), Errno> {
    files::set_mtime(files::open_below(root, path)?, time.secs, time.nanos)
}
