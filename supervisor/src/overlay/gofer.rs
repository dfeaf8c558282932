//! Under gVisor, a container has a mount table of its own, and reaches the host's files through a process called the
//! *gofer*. So its root is attached in a directory that the gofer serves, and the supervisor enters that directory.

use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, mkdirat};
use rustix::mount::{MountFlags, MoveMountFlags, mount_remount, move_mount};
use rustix::process::fchdir;

use super::Overlay;
use super::mount_points::Mount;

/// The file systems that gVisor provides itself. The supervisor refuses a root that leaves out another.
const OWN_MOUNTS: [&str; 3] = ["/proc", "/dev", "/sys"];

/// Finds the gofer of the sandbox that has this process id. The two are the only children of containerd's shim.
pub fn gofer_of(sandbox: i32) -> io::Result<i32> {
    let parent = |pid: i32| {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        status.lines().find(|line| line.starts_with("PPid:")).map(str::to_owned)
    };
    let shim = parent(sandbox).ok_or_else(|| io::Error::other("the container has ended"))?;
    let mut others = fs::read_dir("/proc")?.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    let gofer =
        others.find(|pid| *pid != sandbox && parent(*pid).as_ref() == Some(&shim) && Overlay::of(*pid, None).is_ok());
    gofer.ok_or_else(|| io::Error::other("its runtime is not gVisor"))
}

/// Turns the gofer's mounts into those that sit on the container's root. `in_memory` are the paths that the container
/// was created with and the gofer lacks. `served` is the gofer's root.
pub(super) fn add_own_mounts(mounts: &mut Vec<Mount>, in_memory: Vec<PathBuf>, served: &OwnedFd) -> io::Result<()> {
    let own = OWN_MOUNTS.map(|at| (PathBuf::from(at), false));
    for (at, is_asked_for) in own.into_iter().chain(in_memory.into_iter().map(|at| (at, true))) {
        // The descriptor only shows that the mount point is a directory.
        mounts.push(Mount { tree: served.try_clone()?, at, is_asked_for });
    }
    mounts.sort_by(|one, other| one.at.cmp(&other.at));
    mounts.dedup_by(|inner, outer| inner.at.starts_with(&outer.at));
    Ok(())
}

/// Where a container finds its root. No image has a file of that name.
pub fn root_path(container: &str) -> PathBuf {
    format!("/.longshore-{container}").into()
}

/// Attaches a root at `path` in the Engine's. gVisor caches the files there, unlike those of a bind mount. This thread
/// must be in the gofer's mount namespace.
pub(super) fn attach(root: OwnedFd, served: &OwnedFd, path: &Path) -> io::Result<()> {
    let name = path.file_name().unwrap_or_default();
    mkdirat(served, name, Mode::RWXU)?;
    move_mount(root, "", served, name, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH)?;
    // A step can leave its `chroot`. No snapshot would have what it wrote there, and no limit would count it.
    fchdir(served)?;
    Ok(mount_remount(".", MountFlags::BIND | MountFlags::RDONLY, "")?)
}
