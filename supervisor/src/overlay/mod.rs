//! Finds what commands did to a container's files, in the directories of its overlay
//! (`docs/internals/decisions/siblings.md`).
//!
//! `mount` finds these directories, `entry` reads one file in them, and `image` merges the lower ones. `baseline`
//! records the upper directory, and `diff` later compares that directory with the record and the image. A worker
//! without permission to read these directories delegates this work to a [`viewer`].
//!
//! A [`LayerStore`] makes snapshots of the same directories: `survey` measures the upper one, `exchange` turns it into
//! an image's layer, and a `record` finds that again. `tree` reads a layer, which `pack` writes as a tar. `dump` and
//! `restore` move it to another worker.
//!
//! This code blocks, and never follows symbolic links. Only `exchange` starts writes. No command may be running in the
//! container. After any error the container cannot be reset.

mod baseline;
mod connection;
mod diff;
mod dump;
mod entry;
mod exchange;
mod image;
mod mount;
mod pack;
mod record;
mod restore;
mod store;
mod survey;
mod tree;
mod unfit;
pub mod viewer;

use std::fs::{DirEntry, FileType};
use std::io;
use std::path::{Path, PathBuf};

pub use self::baseline::Baseline;
pub use self::diff::Difference;
pub use self::exchange::{Exchange, PlaceholderLayer};
pub use self::mount::{Overlay, sees_trusted_attributes};
pub use self::record::{LayerIds, Located};
pub use self::store::{LayerFormat, LayerStore, PendingSurvey};
pub use self::survey::{Listing, Survey};
pub use self::unfit::{Obstacle, Unfit};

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
