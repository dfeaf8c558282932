//! A step can rename a directory of a lower layer. The overlay then only notes the old path, which neither an ordinary
//! image nor a worker of 0.4.0 understands. So such an upper directory is copied before it becomes a layer.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{DirEntryExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, RenameFlags, renameat_with, statvfs};
use rustix::io::Errno;
use rustix::mount::{UnmountFlags, unmount};

use super::root::{isolate_thread, lower_layers, mount_overlay};
use super::store::Holder;
use super::tree::{self, Archive, Content, LayerFile, Merged};
use super::{engine_layers, walk};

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
    let copy = plan_copy(holder, Path::new("mount")).and_then(|merged| holder.copy_upper(true, Some(&merged)));
    unmount("mount", UnmountFlags::DETACH)?;
    copy
}

/// Finds what the copy must take from the overlay at `root`. A hard link cannot span layers, so a file of a renamed
/// directory brings its other names along.
fn plan_copy(holder: &Holder, root: &Path) -> io::Result<Merged> {
    let mut merged = Merged { root: File::open(root)?, lifted: HashMap::new() };
    let disk = statvfs(&holder.directory)?;
    let mut count = Count { free_bytes: disk.f_bavail.saturating_mul(disk.f_frsize), names_left: HashMap::new() };
    tree::read(&holder.upper(), Some(&merged), &mut count)?;
    count.names_left.retain(|_, left| *left > 0);
    if count.names_left.is_empty() {
        return Ok(merged);
    }
    // All layers are on one file system, so the overlay shows their own inode numbers.
    walk(root, |path, entry, _| {
        if count.names_left.contains_key(&entry.ino()) {
            for (directory, name) in path.ancestors().filter_map(|it| it.parent().zip(it.file_name())) {
                merged.lifted.entry(directory.to_owned()).or_default().insert(name.to_owned());
            }
        }
        io::Result::Ok(())
    })?;
    Ok(merged)
}

/// A dry run of the copy.
struct Count {
    /// A renamed directory may have any size, and its copy must not fill the disk for all other steps.
    free_bytes: u64,
    /// For each inode with several names, how many of them the copy lacks.
    names_left: HashMap<u64, u64>,
}

impl Archive for Count {
    fn add(&mut self, file: &LayerFile) -> io::Result<()> {
        let LayerFile { about, content, .. } = file;
        if !matches!(content, Content::SameAs(_)) {
            self.free_bytes = self.free_bytes.checked_sub(about.blocks() * 512).ok_or(Errno::NOSPC)?;
        }
        if about.nlink() > 1 && !about.is_dir() && !file.is_whiteout() {
            let left = self.names_left.entry(about.ino()).or_insert(about.nlink());
            *left = left.saturating_sub(1);
        }
        Ok(())
    }

    fn leave(&mut self, _: &LayerFile) -> io::Result<()> {
        Ok(())
    }
}
