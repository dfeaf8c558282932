//! A step can rename a directory of a lower layer. The overlay then only notes the old path, which neither an ordinary
//! image nor a worker of 0.4.0 understands. So such an upper directory is copied before it becomes a layer.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, RenameFlags, renameat_with, statvfs};
use rustix::io::Errno;
use rustix::mount::{UnmountFlags, unmount};

use super::engine_layers;
use super::root::{isolate_thread, lower_layers, mount_overlay};
use super::store::Holder;
use super::tree::{self, Archive, Content, LayerFile};

/// Replaces a holder's upper directory by a copy that refers to nothing below. A kill leaves either of the two.
pub(super) fn resolve(holder: &Holder) -> io::Result<()> {
    let _busy = holder.lock()?;
    let copy = copy_resolved(holder)?;
    renameat_with(CWD, &copy, CWD, holder.upper(), RenameFlags::EXCHANGE)?;
    // The container's root still uses the original.
    fs::rename(copy, holder.path("unresolved"))
}

/// Like [`Holder::copy_upper`], but each renamed directory gets all of its files. The caller has locked the holder.
pub(super) fn copy_resolved(holder: &Holder) -> io::Result<PathBuf> {
    // After a restart of the worker, this process has not seen the Engine's layers yet.
    engine_layers::attach(&fs::read_link(holder.path("home"))?, &isolate_thread()?)?;
    let engines_layers = (0..usize::MAX).take_while(|index| holder.path(&format!("e{index}")).is_symlink()).count();
    let lower = lower_layers(holder.layers_below()?.len(), engines_layers);

    // The kernel knows best which files a directory has, so they are read from an overlay.
    mount_overlay(holder, &format!("lowerdir=upper:{lower},redirect_dir=follow"))?;
    let merged = Some(Path::new("mount"));
    let copy = check_room(holder, merged).and_then(|()| holder.copy_upper(true, merged));
    unmount("mount", UnmountFlags::DETACH)?;
    copy
}

/// Refuses a copy that would fill the disk for all other steps. A renamed directory may have any size.
fn check_room(holder: &Holder, merged: Option<&Path>) -> io::Result<()> {
    let disk = statvfs(&holder.directory)?;
    tree::read(&holder.upper(), merged, &mut Room(disk.f_bavail.saturating_mul(disk.f_frsize)))
}

/// The bytes that are left on a disk.
struct Room(u64);

impl Archive for Room {
    fn add(&mut self, file: &LayerFile) -> io::Result<()> {
        if !matches!(file.content, Content::SameAs(_)) {
            self.0 = self.0.checked_sub(file.about.blocks() * 512).ok_or(Errno::NOSPC)?;
        }
        Ok(())
    }

    fn leave(&mut self, _: &LayerFile) -> io::Result<()> {
        Ok(())
    }
}
