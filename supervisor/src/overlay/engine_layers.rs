//! Makes the Engine's layers visible in the helper container, read-only. The helper starts before it is known where they
//! are, so it takes them later from its own parent, which is containerd's shim.

use std::fs::{self, File, Metadata};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use rustix::mount::{MountFlags, MountPropagationFlags, OpenTreeFlags, mount_change, mount_remount, open_tree};

use super::mount_points::{failed, follow};
use super::store::if_new;
use super::{Overlay, check_rights, walk};
use crate::mounts;

/// Only `/dev` is writable in the helper container.
const AT: &str = "/dev/engine";

/// Returns the metadata of an overlay's root, and the paths at which this process sees its layers, topmost first.
pub(super) fn open(overlay: &Overlay, own_namespace: &File) -> io::Result<(Metadata, Vec<PathBuf>)> {
    check_rights()?;
    attach(overlay.home(), own_namespace)?;
    let here =
        |path: &PathBuf| path.strip_prefix(overlay.home()).map(|it| Path::new(AT).join(it)).map_err(io::Error::other);
    let upper = here(&overlay.upper)?;
    walk(&upper, |path, entry, kind| {
        if kind.is_dir() || kind.is_file() && entry.metadata()?.len() == 0 {
            return Ok(());
        }
        Err(io::Error::other(format!("the runtime has added /{}, which a new root would lack", path.display())))
    })?;
    Ok((fs::metadata(upper)?, overlay.lower.iter().map(here).collect::<io::Result<_>>()?))
}

/// `home` is the directory that holds all of the Engine's layers.
pub(super) fn attach(home: &Path, own_namespace: &File) -> io::Result<()> {
    static ATTACHED: Mutex<Option<PathBuf>> = Mutex::new(None);
    let mut attached = ATTACHED.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(first) = &*attached {
        return if first == home { Ok(()) } else { Err(io::Error::other("the Engine has moved its layers")) };
    }
    let shim = std::os::unix::process::parent_id();
    let directory = follow(File::open(format!("/proc/{shim}/root"))?, home)?;
    // Leave out the mounts below, which are the roots of containers. The helper must not keep them.
    let flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC | OpenTreeFlags::AT_EMPTY_PATH;
    let clone = || open_tree(directory, "", flags).map_err(failed(home.display()));
    let tree = within(&File::open(format!("/proc/{shim}/ns/mnt"))?, own_namespace, clone)?;
    if_new(fs::create_dir(AT))?;
    mounts::attach(tree, Path::new(AT))?;
    mount_change(AT, MountPropagationFlags::PRIVATE | MountPropagationFlags::REC)?;
    mount_remount(AT, MountFlags::BIND | MountFlags::RDONLY, "")?;
    *attached = Some(home.to_owned());
    Ok(())
}

/// Runs `work` in another mount namespace. There, every path belongs to that namespace.
pub(super) fn within<T>(namespace: &File, own: &File, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    mounts::enter(namespace)?;
    let result = work();
    mounts::enter(own).and(result)
}
