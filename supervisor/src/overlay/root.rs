//! Gives a running container new roots: overlays of the Engine's layers, layers of the [store](super::store), and an
//! upper directory of our own (`docs/internals/decisions/roots.md`). A helper container does the work, with one thread
//! for each container. That thread adds these entries to the container's [`Holder`]:
//!
//! ```text
//! e0, e1, …, s0, s1, …   links to the layers of the Engine and of the store, because mount options must fit into 4 KiB
//! home                   a link to where the Engine keeps its layers on the host
//! next, old              the upper directories of the next root and, until it is deleted, of the last one
//! unresolved             the current upper directory, if `upper` is its copy (see `renamed`)
//! work0, work1           the work directories, which the roots use in turn
//! mount                  where a root is mounted for a moment
//! ```

use std::ffi::CString;
use std::fs::{self, File, FileTimes, Metadata};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt as _, fchown, symlink};
use std::path::{Path, PathBuf};
use std::sync::RwLock;

use rustix::fs::{CWD, fstat, fstatvfs};
use rustix::io::Errno;
use rustix::mount::{MountFlags, MoveMountFlags, UnmountFlags, mount, move_mount, unmount};
use rustix::process::{chdir, fchdir, pivot_root};
use rustix::thread::UnshareFlags;
use serde::{Deserialize, Serialize};

use super::connection::Connection;
use super::engine_layers::{self, within};
use super::mount_points::{self, Mount, MountPoints, failed};
use super::store::{Ground, Holder, Store, if_there};
use super::{Overlay, STORE_AT, gofer};
use crate::wire::{MOUNTED_AT, ROOTS_AT};
use crate::{files, mounts};

/// With either of these, an upper directory would refer to files outside itself, and could not move to another host.
const OPTIONS: &str = "index=off,metacopy=off";

/// Held during each switch. A mounter that ended in the middle of one would leave the supervisor without its socket.
pub(super) static SWITCHING: RwLock<()> = RwLock::new(());

/// A new container, in which no command has run.
#[derive(Debug, Serialize, Deserialize)]
pub struct RootOrder {
    /// The container's id, which becomes that of its holder.
    pub container: String,
    /// The process id of its supervisor on the host, or that of its gofer.
    pub pid: i32,
    /// Whether it runs under gVisor, and so gets only one root, through its [`gofer`].
    pub has_gofer: bool,
    /// The device and inode of the directory that it has at [`MOUNTED_AT`]. They prove that `pid` is still its process.
    pub identity: (u64, u64),
    /// The root that the Engine has given it.
    pub overlay: Overlay,
    /// The paths at which it was created with volumes and in-memory directories.
    pub mount_points: Vec<PathBuf>,
    /// Its image.
    pub ground: Ground,
    /// The top layer of its first root. `None` gives it only the files of its image.
    pub layer: Option<String>,
    /// Whether its steps can rename a directory of a lower layer, which plain Docker refuses.
    pub renames: bool,
    /// Whether it will probably be reset, so that it pays to prepare its next root.
    pub is_reused: bool,
}

#[derive(Serialize, Deserialize)]
enum Request {
    Reset,
    Switch(Option<String>),
    Leave,
}

/// The worker's handle to the roots of one container. All methods block, and need the supervisor to be the container's
/// only process. After an error, no command may run in the container.
#[derive(Debug)]
pub struct Root(pub(super) Connection);

impl Root {
    /// Gives the container its first root. Call this once, before anything else.
    pub fn open(&mut self, order: &RootOrder) -> io::Result<MountPoints> {
        self.0.send(order)?;
        self.0.answer()
    }

    /// Gives the container a new root on the same layers, and starts to delete what was written to the last one.
    pub fn reset(&mut self) -> io::Result<MountPoints> {
        self.ask(&Request::Reset)
    }

    /// Like [`reset`](Self::reset), but on another layer, which must rest on the container's image.
    pub fn switch(&mut self, layer: Option<String>) -> io::Result<MountPoints> {
        self.ask(&Request::Switch(layer))
    }

    /// Takes the container off its [frozen](super::LayerStore::freeze) files, and writes those to the disk. Fails if
    /// the disk has had an error since the container's first root. Only [`switch`](Self::switch) may follow.
    pub fn leave(&mut self) -> io::Result<()> {
        self.ask(&Request::Leave).map(drop)
    }

    fn ask(&mut self, request: &Request) -> io::Result<MountPoints> {
        self.0.send(request)?;
        self.0.answer()
    }
}

/// Serves one [`Root`]. Most of the work is done while a step runs, so that the worker waits only for the switch.
pub(super) fn serve(mut worker: Connection) -> io::Result<()> {
    let order: RootOrder = worker.receive()?;
    let mut container = match Container::open(&order) {
        Ok(container) => container,
        Err(error) => return worker.reply(Err::<(), _>(error)),
    };
    let mut request = Request::Switch(order.layer);
    let mut has_switched = false;
    loop {
        let busy = container.holder.lock()?;
        let mut released = [None, None];
        let points = match &request {
            Request::Reset => container.reset(),
            Request::Switch(layer) => container.rest_on(layer.as_deref()).and_then(|()| {
                let points = container.reset()?;
                released = container.holder.advance()?;
                Ok(points)
            }),
            Request::Leave => container.leave().map(|()| MountPoints::default()),
        };
        let is_last = points.is_err() || order.has_gofer;
        worker.reply(points)?;
        if is_last {
            return Ok(());
        }
        // After an error here, the next request prepares its own root, and a listing collects the layers.
        let _ = container.holder.delete("old");
        // A container whose layers have changed for its last step will probably need others for its next one too.
        let had_switched = std::mem::replace(&mut has_switched, matches!(request, Request::Switch(_)));
        let keeps_layers = matches!(request, Request::Reset) && !had_switched;
        if order.is_reused && (has_switched || keeps_layers) {
            container.next = container.mount_next().ok();
        }
        let _ = released.iter().try_for_each(|stack| container.holder.store.collect(stack.as_ref()));
        drop(busy);
        request = worker.receive()?;
    }
}

struct Container {
    own_namespace: File,
    namespace: File,
    holder: Holder,
    /// A sync reports the errors that its file system has had since this was opened.
    disk: File,
    /// How many layers the Engine's overlay has.
    engines_layers: usize,
    /// The topmost of them, if it is no layer of the image.
    init: Option<PathBuf>,
    /// The layers of the store, lowest first.
    layers: Vec<String>,
    renames: bool,
    /// The owner, mode and time of `/`.
    top: Metadata,
    mounts: Vec<Mount>,
    /// Under gVisor, the gofer's root, and the path in it for ours.
    served: Option<(OwnedFd, PathBuf)>,
    /// The work directory of the next root, and that of the current one.
    work: [&'static str; 2],
    /// A root that is not attached anywhere yet.
    next: Option<(OwnedFd, MountPoints)>,
}

impl Container {
    fn open(order: &RootOrder) -> io::Result<Self> {
        let own_namespace = isolate_thread()?;
        let process = PathBuf::from(format!("/proc/{}", order.pid));
        let namespace = File::open(process.join("ns/mnt"))?;
        let all = mounts::of(&process)?;
        let root = files::open_dir(CWD, process.join("root/."))?;
        let mounts = within(&namespace, &own_namespace, || take_mounts(order, &root, &all))?;
        let (top, lower) = engine_layers::open(&order.overlay, &own_namespace)?;

        let disk = File::open(STORE_AT)?;
        // An overlay that spans file systems shows other device or inode numbers than a new container's.
        if top.dev() != disk.metadata()?.dev() {
            return Err(io::Error::other("the Engine keeps its volumes and its layers on different file systems"));
        }
        // A quota such as `overlay2.size` shows as a smaller disk, and would not cover our upper directory. The margin
        // is for file systems whose size varies.
        if fstatvfs(&root)?.f_blocks < fstatvfs(&disk)?.f_blocks / 10 * 9 {
            return Err(io::Error::other("the Engine limits the size of its containers"));
        }
        let holder = Holder::at(&Store(STORE_AT.into()), &order.container)?;
        let _busy = holder.create(&order.ground)?;
        let work = ["work0", "work1"];
        for name in work.into_iter().chain(["mount"]) {
            fs::create_dir(holder.path(name))?;
        }
        symlink(order.overlay.home(), holder.path("home"))?;
        for (index, layer) in lower.iter().enumerate() {
            symlink(layer, holder.path(&format!("e{index}")))?;
        }
        let engines_layers = lower.len();
        let init = lower.into_iter().next().filter(|_| engines_layers > order.ground.base.layers);
        let (layers, renames, next) = (Vec::new(), order.renames, None);
        Ok(Self {
            own_namespace,
            namespace,
            holder,
            disk,
            engines_layers,
            init,
            layers,
            renames,
            top,
            mounts,
            served: order.has_gofer.then(|| (root, gofer::root_path(&order.container))),
            work,
            next,
        })
    }

    /// Makes `layer` the top layer of the next root.
    fn rest_on(&mut self, layer: Option<&str>) -> io::Result<()> {
        let layers = self.holder.hold_next(layer)?;
        if layers != self.layers {
            self.next = None;
        }
        for (index, id) in layers.iter().enumerate().filter(|(index, id)| self.layers.get(*index) != Some(id)) {
            let link = self.holder.path(&format!("s{index}"));
            if_there(fs::remove_file(&link))?;
            symlink(self.holder.store.files(id)?, link)?;
        }
        self.layers = layers;
        Ok(())
    }

    fn reset(&mut self) -> io::Result<MountPoints> {
        let (root, points) = self.next.take().map_or_else(|| self.mount_next(), Ok)?;
        let _switching = SWITCHING.read();
        within(&self.namespace, &self.own_namespace, || match &self.served {
            Some((served, path)) => gofer::attach(root, served, path),
            None => self.pivot_to(root, &points),
        })?;
        self.work.reverse();
        if_there(fs::rename(self.holder.upper(), self.holder.path("old")))?;
        fs::rename(self.holder.path("next"), self.holder.upper()).map(|()| points)
    }

    fn leave(&mut self) -> io::Result<()> {
        self.reset()?;
        // Delete the original of a copied layer first, so that it is not written in vain.
        self.holder.delete("old")?;
        self.holder.delete("unresolved")?;
        rustix::fs::syncfs(&self.disk).or_else(|error| self.holder.store.spoil_holders().and(Err(error.into())))
    }

    fn mount_next(&self) -> io::Result<(OwnedFd, MountPoints)> {
        let [work, _] = self.work;
        chdir(&self.holder.directory)?;
        // The kernel refuses a work directory that a volatile overlay has left.
        files::empty(files::open_dir(CWD, work)?).map_err(io::Error::other)?;
        self.holder.delete("next")?;
        fs::create_dir("next")?;
        let upper = File::open("next")?;
        fchown(&upper, Some(self.top.uid()), Some(self.top.gid()))?;
        upper.set_permissions(self.top.permissions())?;

        let lower = lower_layers(self.layers.len(), self.engines_layers);
        let renames = if self.renames { "on" } else { "off" };
        // Without `volatile`, each switch would sync the whole disk.
        mount_overlay(
            &self.holder,
            &format!("lowerdir={lower},upperdir=next,workdir={work},volatile,redirect_dir={renames}"),
        )?;
        let root = mounts::clone(Path::new("mount"));
        unmount("mount", UnmountFlags::DETACH)?;
        let root = root?;
        if let Some(init) = self.init.as_ref().filter(|_| !self.layers.is_empty()) {
            mount_points::restore_init(&root, init)?;
        }
        let points = mount_points::create(&root, &self.mounts)?;
        File::from(files::open_dir(&root, ".")?).set_times(FileTimes::new().set_modified(self.top.modified()?))?;
        Ok((root, points))
    }

    /// Makes `root` the root of this thread's namespace. The kernel moves the supervisor along.
    fn pivot_to(&self, root: OwnedFd, points: &MountPoints) -> io::Result<()> {
        mounts::attach(&root, Path::new("/"))?;
        for (Mount { tree, .. }, (at, point)) in self.mounts.iter().zip(&points.moves) {
            let both = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH;
            move_mount(tree, "", mount_points::open(&root, point)?, "", both).map_err(failed(at.display()))?;
        }
        fchdir(root)?;
        // This leaves the old root on top of the new one.
        pivot_root(".", ".").map_err(failed("pivot_root"))?;
        Ok(unmount(".", UnmountFlags::DETACH)?)
    }
}

/// Gives this thread a root and a working directory of its own, and returns its mount namespace.
pub(super) fn isolate_thread() -> io::Result<File> {
    #[expect(deprecated, reason = "`unshare` is unsound only for the table of descriptors, which stays shared")]
    rustix::thread::unshare(UnshareFlags::FS)?;
    File::open("/proc/thread-self/ns/mnt")
}

/// Lists a holder's links to so many layers of the store and of the Engine, topmost first.
pub(super) fn lower_layers(ours: usize, engines: usize) -> String {
    let ours = (0..ours).rev().map(|index| format!("s{index}"));
    ours.chain((0..engines).map(|index| format!("e{index}"))).collect::<Vec<_>>().join(":")
}

/// Enters a holder's directory, and mounts an overlay at `mount` there.
pub(super) fn mount_overlay(holder: &Holder, options: &str) -> io::Result<()> {
    chdir(&holder.directory)?;
    // `fsconfig` would need no mount point, but before Linux 6.8 it takes at most 256 bytes of layers.
    let options = CString::new(format!("{options},{OPTIONS}"))?;
    match mount("overlay", "mount", "overlay", MountFlags::empty(), options.as_c_str()) {
        Err(Errno::INVAL) => Err(failed("mounting an overlay, which needs Linux 5.10")(Errno::INVAL)),
        // The kernel refuses all volatile overlays until a sync has reported the disk's last error.
        Err(Errno::IO) => holder.store.sync().and(Err(failed("mounting an overlay")(Errno::IO))),
        mounted => mounted.map_err(failed("mounting an overlay")),
    }
}

/// Checks that this thread is in the right container, takes the store's volume away from it, and opens the mounts that
/// sit on its `root`.
fn take_mounts(order: &RootOrder, root: &OwnedFd, all: &[mounts::Mount]) -> io::Result<Vec<Mount>> {
    let found = File::from(mount_points::follow(root, Path::new(MOUNTED_AT))?).metadata()?;
    if (found.dev(), found.ino()) != order.identity {
        return Err(io::Error::other("the container has ended"));
    }
    if !order.has_gofer {
        unmount(ROOTS_AT, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW).map_err(failed(ROOTS_AT))?;
    }
    let top = all.iter().rfind(|mount| mount.at == Path::new("/")).ok_or(io::ErrorKind::NotFound)?;
    let identify = |file: &OwnedFd| fstat(file).ok().map(|about| (about.st_dev, about.st_ino));
    // The mount table has the paths as the image's links have resolved them, but a step may change those links.
    let leads_to = |path: &PathBuf| identify(&mount_points::follow(root, path).ok()?);
    let mut asked_for: Vec<_> = order.mount_points.iter().map(|path| (path, leads_to(path))).collect();
    let mut mounts = Vec::new();
    for mount in all.iter().filter(|mount| mount.parent == top.id) {
        let tree = mount_points::open(root, &mount.at)?;
        let index = asked_for.iter().position(|(_, found)| found.is_some() && *found == identify(&tree));
        let at = index.map_or(&mount.at, |index| asked_for.swap_remove(index).0).clone();
        mounts.push(Mount { tree, at, is_asked_for: index.is_some() });
    }
    if order.has_gofer {
        gofer::add_own_mounts(&mut mounts, asked_for.into_iter().map(|(path, _)| path.clone()).collect(), root)?;
    }
    Ok(mounts)
}
