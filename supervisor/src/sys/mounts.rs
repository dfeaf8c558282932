//! Moves mounts between mount namespaces, which needs `SYS_ADMIN` and Linux 5.2.

use std::ffi::CString;
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use libc::{AT_FDCWD, AT_RECURSIVE, MOVE_MOUNT_F_EMPTY_PATH, OPEN_TREE_CLOEXEC, OPEN_TREE_CLONE};

/// Enters a mount namespace, and takes its root directory.
pub(crate) fn enter_mounts(namespace: &File) -> io::Result<()> {
    // SAFETY: the arguments are plain integers.
    checked(unsafe { libc::setns(namespace.as_raw_fd(), libc::CLONE_NEWNS) }.into()).map(drop)
}

/// Returns a bind mount of a directory and of all mounts below it, which is not attached anywhere.
pub(crate) fn clone_mounts(path: &Path) -> io::Result<OwnedFd> {
    let path = CString::new(path.as_os_str().as_bytes())?;
    let flags = OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_RECURSIVE.cast_unsigned();
    // SAFETY: the path is a C string that lives through the call.
    let tree = checked(unsafe { libc::syscall(libc::SYS_open_tree, AT_FDCWD, path.as_ptr(), flags) })?;
    // SAFETY: the descriptor was just opened, and nothing else owns it.
    Ok(unsafe { OwnedFd::from_raw_fd(tree) })
}

pub(crate) fn attach_mounts(tree: &OwnedFd, at: &Path) -> io::Result<()> {
    let at = CString::new(at.as_os_str().as_bytes())?;
    let tree = tree.as_raw_fd();
    // SAFETY: both paths are C strings that live through the call.
    let moved = unsafe {
        libc::syscall(libc::SYS_move_mount, tree, c"".as_ptr(), AT_FDCWD, at.as_ptr(), MOVE_MOUNT_F_EMPTY_PATH)
    };
    checked(moved).map(drop)
}

fn checked(result: libc::c_long) -> io::Result<libc::c_int> {
    result.try_into().ok().filter(|result| *result >= 0).ok_or_else(io::Error::last_os_error)
}
