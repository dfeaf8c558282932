//! Turns a container's upper directory into an image's layer (`docs/internals/decisions/exchange.md`). This is the only
//! code that writes into the Engine's directories.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, Mode, OFlags, RenameFlags, XattrFlags};
use serde::{Deserialize, Serialize};

use super::Overlay;
use crate::wire::MARKER;

/// The attribute of an exchanged layer's directory that holds its [`Record`]. No step can see or set it.
const RECORD: &str = "trusted.longshore.layer";

/// The size limit of a record, which is what ext4 stores. A hundred layers of overlay2 take 3,200 bytes.
const RECORD_BYTES_MAX: usize = 4096;

/// The names that overlay2 and containerd give the directory with a layer's files.
const FILES: [&str; 2] = ["diff", "fs"];

/// Identifies an exchanged layer. The containerd store has no API that names a layer's directory.
#[derive(Serialize, Deserialize)]
struct Record {
    diff_id: String,
    /// The layers below, lowest first, relative to the directory of all layers.
    below: Vec<PathBuf>,
}

/// A container and the placeholder layer that its upper directory will replace.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Exchange {
    /// The container's root.
    pub overlay: Overlay,
    /// How many layers the container's image has.
    pub image_layers: usize,
    /// The random content of the placeholder's [`MARKER`].
    pub secret: String,
    /// The diff id under which the Engine knows the placeholder.
    pub diff_id: String,
}

impl Exchange {
    /// Finds the placeholder's directory among the layers beside the container's own. Finding the secret there also
    /// proves that this process sees the Engine's real directory, and not another one at the same path.
    pub(super) fn find_placeholder(&self) -> io::Result<PathBuf> {
        self.overlay.check_rights()?;
        let found = layers_in(self.overlay.home())?.find(|layer| self.is_placeholder(layer).unwrap_or(false));
        let found = found.ok_or_else(|| io::Error::other("a new layer did not appear beside the container's own"))?;
        if fs::symlink_metadata(found.join(MARKER))?.uid() != 0 {
            return Err(io::Error::other("the Engine maps the users of its containers (userns-remap)"));
        }
        Ok(found)
    }

    /// Swaps the two directories atomically. After an error they are where they were.
    pub(super) fn swap(&self, placeholder: &Path) -> io::Result<()> {
        let Overlay { upper, lower, .. } = &self.overlay;
        if !self.is_placeholder(placeholder)? || lower.len() < self.image_layers {
            return Err(io::Error::other("the layers are not those of the container's image"));
        }
        // Count from the bottom, because the Engine puts a layer of its own on top of the image's.
        let below = lower.iter().rev().take(self.image_layers);
        let below = below.map(|layer| layer.strip_prefix(self.overlay.home()).unwrap_or(layer).to_owned()).collect();
        let record = serde_json::to_vec(&Record { diff_id: self.diff_id.clone(), below })?;
        rustix::fs::lsetxattr(upper, RECORD, &record, XattrFlags::empty())?;
        // No image keeps the owner and mode of `/`, but containerd would pass this directory's owner on to children.
        let usual = fs::symlink_metadata(placeholder)?;
        std::os::unix::fs::lchown(upper, Some(usual.uid()), Some(usual.gid()))?;
        fs::set_permissions(upper, usual.permissions())?;
        Ok(rustix::fs::renameat_with(CWD, upper, CWD, placeholder, RenameFlags::EXCHANGE)?)
    }

    /// Whether a directory holds this exchange's marker and nothing else. It may belong to anybody's running container.
    fn is_placeholder(&self, layer: &Path) -> io::Result<bool> {
        let marker = layer.join(MARKER);
        if !fs::symlink_metadata(&marker)?.is_file() {
            return Ok(false);
        }
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = File::from(rustix::fs::open(&marker, flags, Mode::empty())?);
        let content = io::read_to_string(file.take(self.secret.len() as u64 + 1))?;
        Ok(content == self.secret && fs::read_dir(layer)?.take(2).count() == 1)
    }
}

/// The directories of an exchanged layer and of all layers below it, lowest first. `None` if no exchanged layer has
/// this diff id.
pub(super) fn directories(home: &Path, diff_id: &str) -> io::Result<Option<Vec<PathBuf>>> {
    let mut json = [0; RECORD_BYTES_MAX];
    Ok(layers_in(home)?.find_map(|layer| {
        let length = rustix::fs::lgetxattr(&layer, RECORD, &mut json).ok()?;
        let record: Record = serde_json::from_slice(&json[..length]).ok()?;
        (record.diff_id == diff_id).then(|| record.below.iter().map(|below| home.join(below)).chain([layer]).collect())
    }))
}

/// All paths at which the Engine could have a layer's files.
fn layers_in(home: &Path) -> io::Result<impl Iterator<Item = PathBuf>> {
    Ok(fs::read_dir(home)?.flatten().flat_map(|entry| FILES.map(|files| entry.path().join(files))))
}
