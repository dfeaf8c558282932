//! A step can rename a directory of a lower layer. The overlay then only notes the old path, which neither an ordinary
//! image nor a worker of 0.4.0 understands. So such an upper directory is copied before it becomes a layer.

use std::fs;
use std::io;
use std::path::Path;

use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::mount::{UnmountFlags, unmount};

use super::engine_layers;
use super::root::{isolate_thread, lower_layers, mount_overlay};
use super::store::Holder;

/// Replaces a holder's upper directory by a copy that refers to nothing below. A kill leaves either of the two.
pub(super) fn resolve(holder: &Holder) -> io::Result<()> {
    let _busy = holder.lock()?;
    // After a restart of the worker, this process has not seen the Engine's layers yet.
    engine_layers::attach(&fs::read_link(holder.path("home"))?, &isolate_thread()?)?;
    let engines_layers = (0..usize::MAX).take_while(|index| holder.path(&format!("e{index}")).is_symlink()).count();
    let lower = lower_layers(holder.layers_below()?.len(), engines_layers);

    // The kernel knows best which files a directory has, so they are read from an overlay.
    mount_overlay(holder, &format!("lowerdir=upper:{lower},redirect_dir=follow"))?;
    let copy = holder.copy_upper(true, Some(Path::new("mount")));
    unmount("mount", UnmountFlags::DETACH)?;
    renameat_with(CWD, copy?, CWD, holder.upper(), RenameFlags::EXCHANGE)?;
    // The container's root still uses the original.
    fs::rename(holder.path("copy"), holder.path("unresolved"))
}
