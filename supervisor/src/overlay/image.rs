//! Looks up paths in a container's image, merging the lower layers as overlayfs does.

use std::collections::HashSet;
use std::ffi::OsString;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::entry::{Details, Entry};
use super::unfit::Unfit;

/// The lower layers that contribute to one directory, topmost first. INVARIANT: in each of these layers, every
/// component of the directory's path is a directory.
pub(super) type Layers<'a> = Vec<&'a Path>;

/// What an image has at a path.
pub(super) enum Found<'a> {
    Directory(Details, Layers<'a>),
    /// Any file that is not a directory, with its path on the host.
    File(PathBuf),
}

/// Finds what the image has at `path`. `layers` are the layers that contribute to the parent directory of `path`.
pub(super) fn look_up<'a>(path: &Path, layers: &[&'a Path], prefix: &str) -> Result<Option<Found<'a>>, Unfit> {
    let mut topmost = None;
    let mut merged = Vec::new();
    for layer in layers {
        let in_layer = layer.join(path);
        match Entry::read(&in_layer, prefix)? {
            None => {}
            Some(Entry::File(_)) if topmost.is_none() => return Ok(Some(Found::File(in_layer))),
            Some(Entry::File(_) | Entry::Whiteout) => break,
            Some(Entry::Directory(directory)) => {
                topmost.get_or_insert(directory.details);
                merged.push(*layer);
                if directory.opaque {
                    break;
                }
            }
        }
    }
    Ok(topmost.map(|details| Found::Directory(details, merged)))
}

/// Lists the names that any of `layers` has in `directory`, including names that are marked as deleted. Returns `None`
/// if there are more than `names_max`.
pub(super) fn names(directory: &Path, layers: &[&Path], names_max: usize) -> io::Result<Option<HashSet<OsString>>> {
    let mut names = HashSet::new();
    for layer in layers {
        for entry in fs::read_dir(layer.join(directory))? {
            names.insert(entry?.file_name());
            if names.len() > names_max {
                return Ok(None);
            }
        }
    }
    Ok(Some(names))
}
