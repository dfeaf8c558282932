//! The overlay that is a container's root: its layers, and its replacement.
//!
//! `mount` finds the directories of the Engine's overlay. A `root` is an overlay of our own on the same layers, which a
//! running container gets in its place (`docs/internals/decisions/siblings.md`).
//!
//! A [`LayerStore`] makes snapshots of the Engine's directories: `survey` measures the upper one, `exchange` turns it
//! into an image's layer, and a `record` finds that again. `tree` reads a layer, which `pack` writes as a tar. `dump`
//! and `restore` copy it. A worker that lacks the rights for this work delegates it to a [`viewer`].
//!
//! This code blocks, and never follows a step's symbolic links. No command may be running in the container.

mod connection;
mod dump;
mod exchange;
mod mount;
mod pack;
mod record;
mod restore;
mod root;
mod store;
mod survey;
mod tree;
pub mod viewer;

use std::fs::{DirEntry, FileType};
use std::io;
use std::path::{Path, PathBuf};

pub use self::exchange::{Exchange, PlaceholderLayer};
pub use self::mount::Overlay;
pub use self::record::{LayerIds, Located};
pub use self::root::{ROOTS, Root, RootOrder};
pub use self::store::{LayerFormat, LayerStore, PendingSurvey};
pub use self::survey::{Listing, Survey};

/// Calls `found` for every entry below a directory, with the entry's path relative to that directory. Links are not
/// followed.
pub fn walk<E: From<io::Error>>(
    root: &Path,
    mut found: impl FnMut(&Path, &DirEntry, FileType) -> Result<(), E>,
) -> Result<(), E> {
    let mut directories = vec![PathBuf::new()];
    while let Some(directory) = directories.pop() {
        for entry in std::fs::read_dir(root.join(&directory))? {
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
