//! Finds the disks on which an Engine keeps its files. The containerd store has its layers outside the Engine's data
//! directory, so an operator who moves `data-root` to another disk leaves them behind.

use std::path::{Path, PathBuf};

use longshore_engine::layers::DiskUsage;
use longshore_supervisor::mounts::{self, Mount};
use parking_lot::Mutex;

/// Measures the disks of one Engine on this host.
#[derive(Default)]
pub(super) struct Disks {
    /// A directory on containerd's disk. It is remembered for the times when no container runs.
    containerd: Mutex<Option<PathBuf>>,
}

impl Disks {
    /// The usage of the fuller disk. This call blocks.
    pub(super) fn usage(&self, data_root: &Path, has_containerd_store: bool) -> Option<DiskUsage> {
        let of_root = DiskUsage::of(data_root)?;
        let of_layers = has_containerd_store.then(|| self.of_containerd(data_root)).flatten();
        Some(of_layers.map_or(of_root, |other| of_root.or_fuller(other)))
    }

    /// The API does not name containerd's directory, but the mount of any running container does.
    fn of_containerd(&self, data_root: &Path) -> Option<DiskUsage> {
        let all = mounts::read();
        let is_root_of_container =
            |mount: &&Mount| mount.kind == "overlay" && mount.at.starts_with(data_root.join("rootfs"));
        let roots = || all.iter().filter(is_root_of_container);
        let mut known = self.containerd.lock();
        if let Some(dir) = roots().find_map(containerd_dir) {
            *known = Some(dir.to_owned());
        }
        // An overlay reports the disk of its upper directory. That helps a worker in a container, which may not see it.
        known.as_deref().and_then(DiskUsage::of).or_else(|| roots().find_map(|mount| DiskUsage::of(&mount.at)))
    }
}

/// The directory of the snapshotter that holds a container's upper directory, `ROOT/SNAPSHOTTER/snapshots/N/fs`. If this
/// user may not look into containerd's root, that root instead.
fn containerd_dir(root_of_container: &Mount) -> Option<&Path> {
    let upper = root_of_container.options.split(',').find_map(|option| option.strip_prefix("upperdir="))?;
    Path::new(upper).ancestors().skip(3).take(2).find(|dir| dir.exists())
}
