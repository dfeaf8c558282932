//! Looks through one layer's directory.

use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::Path;

use rustix::fs::lgetxattr;
use serde::{Deserialize, Serialize};

use super::tree::REDIRECT;
use super::walk;
use crate::wire::Contents;

/// The maximum number of leftover Unix sockets that the worker lists for the supervisor to delete. This many paths fit
/// into one frame. If there are more sockets, the supervisor searches for them itself.
const SOCKETS_MAX: usize = 500;

/// The size of a layer, and the files that would make a tar of it fail.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Survey {
    /// What a tar of the layer would hold.
    pub contents: Contents,
    /// The size of all files without their holes.
    pub stored_bytes: u64,
}

impl Survey {
    /// Surveys a layer's directory.
    pub fn of(layer: &Path) -> io::Result<Self> {
        let mut survey = Self::default();
        walk(layer, |path, entry, kind| -> io::Result<()> {
            survey.contents.add_name(path);
            if kind.is_file() {
                let about = entry.metadata()?;
                survey.contents.add_file(path, about.len(), about.blocks(), about.nlink());
                survey.stored_bytes += about.len().min(about.blocks() * 512) / about.nlink().max(1);
            }
            Ok(())
        })?;
        let disk = rustix::fs::statvfs(layer)?;
        survey.contents.note_disk(&disk);
        Ok(survey)
    }
}

/// What the names and types of a layer's files show. This takes a fraction of a [`Survey`]'s time.
#[derive(Debug, Serialize, Deserialize)]
pub struct Listing {
    /// The names that no snapshot may have. The sizes are not set.
    pub contents: Contents,
    /// The Unix socket files, by their paths in the container. The supervisor checks each path before it removes
    /// anything. `None` if there are too many or a name is not UTF-8, so that the supervisor must search for them.
    pub sockets: Option<Vec<String>>,
    /// Whether it has a directory of a lower layer under another path. Such a layer must be
    /// [resolved](super::LayerStore::resolve).
    pub has_renamed: bool,
}

impl Listing {
    /// Lists a layer's directory without following links.
    pub fn of(layer: &Path) -> io::Result<Self> {
        let mut listing = Self { contents: Contents::default(), sockets: Some(Vec::new()), has_renamed: false };
        walk(layer, |path, entry, kind| -> io::Result<()> {
            listing.contents.add_name(path);
            listing.has_renamed |= kind.is_dir() && lgetxattr(entry.path(), REDIRECT, &mut [0_u8; 0]).is_ok();
            if kind.is_socket() {
                match (&mut listing.sockets, path.to_str()) {
                    (Some(found), Some(path)) if found.len() < SOCKETS_MAX => found.push(format!("/{path}")),
                    _ => listing.sockets = None,
                }
            }
            Ok(())
        })?;
        Ok(listing)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::net::UnixListener;

    use super::*;

    #[test]
    fn sockets_are_found_and_links_are_not_followed() {
        let elsewhere = tempfile::tempdir().unwrap();
        let _outside = UnixListener::bind(elsewhere.path().join("outside")).unwrap();
        let layer = tempfile::tempdir().unwrap();
        fs::create_dir_all(layer.path().join("a/b")).unwrap();
        fs::write(layer.path().join("a/file"), "").unwrap();
        let _inside = UnixListener::bind(layer.path().join("a/b/sock")).unwrap();
        std::os::unix::fs::symlink(elsewhere.path(), layer.path().join("link")).unwrap();
        assert_eq!(Listing::of(layer.path()).unwrap().sockets.unwrap(), ["/a/b/sock"]);
        assert!(Listing::of(&layer.path().join("nowhere")).is_err());
    }
}
