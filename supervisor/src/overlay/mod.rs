//! The overlay that is a container's root: its layers, and its replacement (`docs/internals/decisions/roots.md`).
//!
//! `mount` describes the Engine's overlay, whose layers `engine_layers` finds. A `root` is an overlay of our own, which
//! a running container gets in its place, with its `mount_points`, or under gVisor through its [`gofer`]. `renamed` frees
//! a layer from the paths of those below.
//!
//! The `store` has the layers that steps have written. `survey` measures one, and `tree` reads it, which `pack` writes as
//! a tar. `dump` and `restore` copy it. A worker reaches all this by `calls`, and through a [`helper`].
//!
//! This code blocks, and never follows a step's symbolic links, even if a sandbox changes its files meanwhile.

mod calls;
mod connection;
mod dump;
mod engine_layers;
pub mod gofer;
pub mod helper;
mod mount;
mod mount_points;
mod pack;
mod renamed;
mod restore;
mod root;
mod store;
mod survey;
mod tree;

use std::fs::{self, DirEntry, File, FileType};
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags, openat};
use rustix::thread::CapabilitySet;

pub use self::calls::{Held, IdleConnections, LayerFormat, LayerStore};
pub use self::mount::Overlay;
pub use self::mount_points::MountPoints;
pub use self::root::{Root, RootOrder};
pub use self::store::{Base, Changes, Cursor, Freeze, Ground, Inventory, Removal, Stack};
pub use self::survey::{Listing, Survey};

/// Where a helper container has the store.
pub const STORE_AT: &str = "/store";

/// Checks that this process can read and create files of any owner, mode and type, with the overlay's `trusted.`
/// attributes. The kernel would silently omit those, and a directory that a step has replaced would look merged.
pub fn check_rights() -> io::Result<()> {
    use CapabilitySet as Set;
    let needed =
        Set::DAC_OVERRIDE | Set::SYS_ADMIN | Set::CHOWN | Set::FOWNER | Set::FSETID | Set::MKNOD | Set::SETFCAP;
    let users = store::if_there(fs::read_to_string("/proc/self/uid_map"))?;
    let is_of_host = users.is_none_or(|map| map.split_whitespace().eq(["0", "0", "4294967295"]));
    if !is_of_host || !rustix::thread::capabilities(None)?.effective.contains(needed) {
        return Err(io::Error::other("layers need the rights of the host's root, which a rootless Engine lacks"));
    }
    Ok(())
}

/// Finds a file below a directory, through no link and without opening it. The returned path leads to that very file for
/// as long as the handle lives.
fn pin(root: &File, path: &Path) -> io::Result<(File, PathBuf)> {
    let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let handle = match mount_points::open(root, path) {
        // `openat2` came with Linux 5.6.
        Err(error) if error.kind() == io::ErrorKind::Unsupported => {
            path.iter().try_fold(OwnedFd::from(root.try_clone()?), |at, name| openat(at, name, flags, Mode::empty()))?
        }
        opened => opened?,
    };
    let pinned = format!("/proc/self/fd/{}", handle.as_raw_fd());
    Ok((handle.into(), pinned.into()))
}

/// Calls `found` for every entry below a directory, with the entry's path relative to that directory. Links are not
/// followed.
pub fn walk<E: From<io::Error>>(
    root: &Path,
    mut found: impl FnMut(&Path, &DirEntry, FileType) -> Result<(), E>,
) -> Result<(), E> {
    let root = File::open(root)?;
    let mut directories = vec![PathBuf::new()];
    while let Some(directory) = directories.pop() {
        let (_handle, pinned) = pin(&root, &directory)?;
        for entry in fs::read_dir(pinned)? {
            let entry = entry?;
            let kind = entry.file_type()?; // comes from the directory entry, without a `stat`
            let path = directory.join(entry.file_name());
            found(&path, &entry, kind)?;
            if kind.is_dir() {
                directories.push(path);
            }
        }
    }
    Ok(())
}
