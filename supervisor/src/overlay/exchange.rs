//! Fills a placeholder layer, with a container's upper directory or with a layer from another host
//! (`docs/internals/decisions/exchange.md`). Every write into the Engine's directories starts here.

use std::fs::{self, File};
use std::io::{self, BufRead, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, Mode, OFlags, RenameFlags};
use serde::{Deserialize, Serialize};

use super::Overlay;
use super::record::{LayerIds, Record, layers_in};
use super::restore::restore;
use crate::wire::MARKER;

/// A layer that the Engine has created for this worker, and that holds only a [`MARKER`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PlaceholderLayer {
    /// The marker's random content.
    pub secret: String,
    /// What the layer's record will say.
    pub ids: LayerIds,
}

impl PlaceholderLayer {
    /// Finds the layer's directory in `home`. Finding the secret there also proves that this process sees the Engine's
    /// real directory, and not another one at the same path.
    fn find(&self, home: &Path) -> io::Result<PathBuf> {
        let found = layers_in(home)?.find(|layer| self.is_at(layer).unwrap_or(false));
        let found = found.ok_or_else(|| io::Error::other("a new layer did not appear among the Engine's layers"))?;
        if fs::symlink_metadata(found.join(MARKER))?.uid() != 0 {
            return Err(io::Error::other("the Engine maps the users of its containers (userns-remap)"));
        }
        Ok(found)
    }

    /// Unpacks a [dump](super::dump) into the layer, and returns its directory. The marker stays, so the layer cannot
    /// run yet.
    pub(super) fn restore(&self, home: &Path, dump: impl BufRead) -> io::Result<PathBuf> {
        let layer = self.find(home)?;
        restore(&layer, dump)?;
        Ok(layer)
    }

    /// Declares a restored layer complete. Its dump must have been verified, and its files must be on the disk.
    pub(super) fn complete(self, layer: &Path) -> io::Result<()> {
        if !self.has_marker(layer)? {
            return Err(io::Error::other("the layer is not this worker's placeholder"));
        }
        fs::remove_file(layer.join(MARKER))?;
        Record { ids: self.ids, below: Vec::new() }.write(layer)?;
        File::open(layer)?.sync_all()
    }

    /// Whether a directory holds the marker and nothing else. It may belong to anybody's running container.
    fn is_at(&self, layer: &Path) -> io::Result<bool> {
        Ok(self.has_marker(layer)? && fs::read_dir(layer)?.take(2).count() == 1)
    }

    fn has_marker(&self, layer: &Path) -> io::Result<bool> {
        let marker = layer.join(MARKER);
        if !fs::symlink_metadata(&marker)?.is_file() {
            return Ok(false);
        }
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = File::from(rustix::fs::open(&marker, flags, Mode::empty())?);
        Ok(io::read_to_string(file.take(self.secret.len() as u64 + 1))? == self.secret)
    }
}

/// A container and the placeholder layer that its upper directory will replace.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Exchange {
    /// The container's root.
    pub overlay: Overlay,
    /// How many layers the container's image has.
    pub image_layers: usize,
    /// The layer that gets the container's files.
    pub layer: PlaceholderLayer,
}

impl Exchange {
    /// Swaps the two directories atomically. After an error they are where they were.
    pub(super) fn swap(&self) -> io::Result<()> {
        self.overlay.check_rights()?;
        let placeholder = &self.layer.find(self.overlay.home())?;
        let Overlay { upper, lower, .. } = &self.overlay;
        if lower.len() < self.image_layers {
            return Err(io::Error::other("the layers are not those of the container's image"));
        }
        // Count from the bottom, because the Engine puts a layer of its own on top of the image's.
        let below = lower.iter().rev().take(self.image_layers);
        let below = below.map(|layer| layer.strip_prefix(self.overlay.home()).unwrap_or(layer).to_owned()).collect();
        Record { ids: self.layer.ids.clone(), below }.write(upper)?;
        // No image keeps the owner and mode of `/`, but containerd would pass this directory's owner on to children.
        let usual = fs::symlink_metadata(placeholder)?;
        std::os::unix::fs::lchown(upper, Some(usual.uid()), Some(usual.gid()))?;
        fs::set_permissions(upper, usual.permissions())?;
        Ok(rustix::fs::renameat_with(CWD, upper, CWD, placeholder, RenameFlags::EXCHANGE)?)
    }
}
