//! Gives a running container a new root: an overlay with the layers and options of the Engine's, and an upper directory
//! of our own (`docs/internals/decisions/siblings.md`). A helper container does the work, with one thread for each
//! container.
//!
//! ```text
//! ROOTS/<container>/l0, l1, …      links to the image's layers, because a mount's options must fit into 4 KiB
//! ROOTS/<container>/upper          what has been written since the last switch
//! ROOTS/<container>/next, old      the upper directories of the next root and, until it is deleted, of the last one
//! ROOTS/<container>/work0, work1   the work directories, which the roots use in turn
//! ROOTS/<container>/mount          where a root is mounted for a moment
//! ```

use std::ffi::CString;
use std::fs::{self, DirBuilder, File, FileTimes, Metadata};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, fchown, symlink};
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, openat2};
use rustix::mount::{MountFlags, MoveMountFlags, UnmountFlags, mount, move_mount, unmount};
use rustix::process::{chdir, fchdir, pivot_root};
use rustix::thread::UnshareFlags;
use serde::{Deserialize, Serialize};

use super::Overlay;
use super::connection::Connection;
use super::dump::dump;
use super::restore::restore;
use crate::wire::{MOUNTED_AT, ROOTS_AT};
use crate::{files, mounts};

/// Where the helper container mounts the volume of its worker's roots.
pub const ROOTS: &str = "/roots";

/// A new container, in which no command has run.
#[derive(Debug, Serialize, Deserialize)]
pub struct RootOrder {
    /// The container's name.
    pub container: String,
    /// The process id of its supervisor on the host.
    pub pid: i32,
    /// The device and inode of the directory that it has at [`MOUNTED_AT`]. They prove that `pid` is still its process.
    pub identity: (u64, u64),
    /// The root that the Engine has given it.
    pub overlay: Overlay,
}

/// The worker's handle to the roots of one container. All methods block. After an error, no command may run in the
/// container.
#[derive(Debug)]
pub struct Root(pub(super) Connection);

impl Root {
    /// Gives the container its first root. Call this once, before anything else.
    pub fn open(&mut self, order: &RootOrder) -> io::Result<()> {
        self.0.send(order)?;
        self.0.answer()
    }

    /// Gives the container a root that equals its first one, and starts to delete what was written to the last
    /// one. The supervisor must be the container's only process.
    pub fn switch(&mut self) -> io::Result<()> {
        self.0.send(&())?;
        self.0.answer()
    }

    /// The upper directory of a container's root, as the helper sees it. It stays after the container has stopped.
    pub fn upper_of(container: &str) -> PathBuf {
        Path::new(ROOTS).join(container).join("upper")
    }
}

/// Serves one [`Root`]. Most of the work is done while a step runs, so that the worker waits only for the switch.
pub(super) fn serve(mut worker: Connection) -> io::Result<()> {
    let container = match Container::open(&worker.receive()?) {
        Ok(container) => container,
        Err(error) => return worker.reply(Err::<(), _>(error)),
    };
    let mut work = ["work0", "work1"];
    let mut next = container.mount_next(work[0]);
    loop {
        let busy = lock(&container.directory)?;
        worker.reply(next.and_then(|root| container.switch_to(root)))?;
        work.reverse();
        next = remove(&container.directory, "old").and_then(|()| container.mount_next(work[0]));
        drop(busy);
        worker.receive::<()>()?;
    }
}

struct Container {
    own_namespace: File,
    namespace: File,
    directory: PathBuf,
    /// The overlay's options, without its upper and work directory.
    options: String,
    /// A dump of the Engine's upper directory, which has little more than mount points. Each root starts with a copy.
    first_files: Vec<u8>,
    /// The owner, mode and time of `/`.
    top: Metadata,
    /// The mounts that sit directly on the root, such as `/proc` and volumes, with their original mount points. A step
    /// can rename a directory above a mount, so they are held by descriptors.
    mounts: Vec<(OwnedFd, PathBuf)>,
}

impl Container {
    fn open(order: &RootOrder) -> io::Result<Self> {
        let RootOrder { container, pid, overlay, .. } = order;
        overlay.check_rights()?;
        let top = fs::metadata(&overlay.upper)?;
        // An overlay that spans file systems shows other device or inode numbers than a new container's.
        if top.dev() != fs::metadata(ROOTS)?.dev() {
            return Err(io::Error::other("the Engine keeps its volumes and its layers on different file systems"));
        }
        #[expect(deprecated, reason = "`unshare` is unsound only for the table of descriptors, which stays shared")]
        rustix::thread::unshare(UnshareFlags::FS)?;
        let own_namespace = File::open("/proc/thread-self/ns/mnt")?;
        let process = PathBuf::from(format!("/proc/{pid}"));
        let namespace = File::open(process.join("ns/mnt"))?;
        let all = mounts::of(&process)?;
        let mounts = within(&namespace, &own_namespace, || take_mounts(order, &all))?;

        let directory = Path::new(ROOTS).join(container);
        remove_all_of(container)?;
        // A step can make setuid programs, so no other user of the host may get to its files.
        DirBuilder::new().mode(0o700).create(&directory)?;
        for name in ["upper", "work0", "work1", "mount"] {
            fs::create_dir(directory.join(name))?;
        }
        let mut lower = Vec::new();
        for (index, layer) in overlay.lower.iter().enumerate() {
            let name = format!("l{index}");
            symlink(layer, directory.join(&name))?;
            lower.push(name);
        }
        // Without `volatile`, each switch would sync the whole disk. Nothing relies on these files after a reboot.
        let own = [format!("lowerdir={}", lower.join(":")), "volatile".to_owned()];
        let options = [&own[..], &overlay.features].concat().join(",");
        let mut first_files = Vec::new();
        dump(&overlay.upper, &mut first_files)?;
        Ok(Self { own_namespace, namespace, directory, options, first_files, top, mounts })
    }

    fn switch_to(&self, root: OwnedFd) -> io::Result<()> {
        within(&self.namespace, &self.own_namespace, || self.pivot_to(root))?;
        fs::rename(self.directory.join("upper"), self.directory.join("old"))?;
        fs::rename(self.directory.join("next"), self.directory.join("upper"))
    }

    /// Returns a new root that is not attached anywhere. No overlay may be using the directory `work`.
    fn mount_next(&self, work: &str) -> io::Result<OwnedFd> {
        chdir(&self.directory)?;
        // The kernel refuses a work directory that a volatile overlay has left.
        files::empty(files::open_dir(CWD, work)?).map_err(io::Error::other)?;
        fs::create_dir("next")?;
        restore(Path::new("next"), &self.first_files[..])?;
        let upper = File::open("next")?;
        fchown(&upper, Some(self.top.uid()), Some(self.top.gid()))?;
        upper.set_permissions(self.top.permissions())?;
        upper.set_times(FileTimes::new().set_modified(self.top.modified()?))?;

        let options = CString::new(format!("{},upperdir=next,workdir={work}", self.options))?;
        // `fsconfig` would need no mount point, but before Linux 6.8 it takes at most 256 bytes of layers.
        mount("overlay", "mount", "overlay", MountFlags::empty(), options.as_c_str())
            .map_err(failed("mounting a volatile overlay, which needs Linux 5.10"))?;
        let root = mounts::clone(Path::new("mount"));
        unmount("mount", UnmountFlags::DETACH)?;
        root
    }

    /// Makes `root` the root of this thread's namespace. The kernel moves the supervisor along.
    fn pivot_to(&self, root: OwnedFd) -> io::Result<()> {
        mounts::attach(&root, Path::new("/"))?;
        for (mount, at) in &self.mounts {
            let both = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH;
            move_mount(mount, "", open_in(&root, at)?, "", both).map_err(failed(at.display()))?;
        }
        fchdir(root)?;
        // This leaves the old root on top of the new one.
        pivot_root(".", ".").map_err(failed("pivot_root"))?;
        Ok(unmount(".", UnmountFlags::DETACH)?)
    }
}

/// Checks that this thread is in the right container, takes the volume of roots away from it, and opens the mounts
/// that sit on its root.
fn take_mounts(order: &RootOrder, all: &[mounts::Mount]) -> io::Result<Vec<(OwnedFd, PathBuf)>> {
    let found = fs::metadata(MOUNTED_AT)?;
    if (found.dev(), found.ino()) != order.identity {
        return Err(io::Error::other("the container has ended"));
    }
    unmount(ROOTS_AT, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW).map_err(failed(ROOTS_AT))?;
    let top = all.iter().rfind(|mount| mount.at == Path::new("/")).ok_or(io::ErrorKind::NotFound)?;
    let root = files::open_dir(CWD, "/")?;
    let on_root = all.iter().filter(|mount| mount.parent == top.id);
    on_root.map(|mount| Ok((open_in(&root, &mount.at)?, mount.at.clone()))).collect()
}

/// Runs `work` in a container's mount namespace. There, every path belongs to the container.
fn within<T>(namespace: &File, own: &File, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    mounts::enter(namespace)?;
    let result = work();
    mounts::enter(own).and(result)
}

/// Finds a mount point without following links, and without opening the file.
fn open_in(root: impl AsFd, path: &Path) -> io::Result<OwnedFd> {
    let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_SYMLINKS;
    openat2(root, path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty(), resolve).map_err(failed(path.display()))
}

fn failed(what: impl std::fmt::Display) -> impl Fn(rustix::io::Errno) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{what}: {error}"))
}

pub(super) fn list() -> io::Result<Vec<String>> {
    fs::read_dir(ROOTS)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

/// Deletes all that a container has in the volume.
pub(super) fn remove_all_of(container: &str) -> io::Result<()> {
    match lock(&Path::new(ROOTS).join(container)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        locked => locked.and_then(|_busy| remove(Path::new(ROOTS), container)),
    }
}

/// Waits until no other thread is working in a container's directory.
fn lock(directory: &Path) -> io::Result<File> {
    let directory = File::open(directory)?;
    directory.lock().map(|()| directory)
}

/// Deletes a tree of any depth, if it exists.
fn remove(directory: &Path, name: &str) -> io::Result<()> {
    files::remove(files::open_dir(CWD, directory)?, &CString::new(name)?).map_err(io::Error::other)
}
