//! Reads the metadata of one file in an overlay layer, which is used to detect whether the file has changed.

use std::fs::{self, File, Metadata};
use std::io::{self, Read as _};
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::Path;

use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;

use super::unfit::{Obstacle, Unfit};
use crate::attributes::{self, Attributes, SELINUX_LABEL};
use crate::wire::{FileTime, Original};

/// The `chattr` flags that are compared: `sucSiadA`, `D`, `C` and `F`. New files inherit these flags, or they change
/// how a file behaves. Other flags are ignored, because the file system sets them by itself, for example when a
/// directory grows.
const FLAGS: u32 = 0xff | 0x1_0000 | 0x80_0000 | 0x4000_0000;

/// The maximum size of one file's extended attributes, which is also ext4's limit. A file with more is refused, because
/// the baseline keeps all attributes in memory.
const ATTRIBUTE_BYTES_MAX: usize = 4096;

/// Two files are compared in pieces of this size, which stay in the CPU's cache.
const PIECE_BYTES: u64 = 64 * 1024;

#[derive(Clone, Debug)]
pub(super) enum Entry {
    Directory(Directory),
    /// Marks a file of a lower layer as deleted.
    Whiteout,
    /// Any file that is neither a directory nor a whiteout.
    File(Stamp),
}

/// Identifies one version of a file. Every change of a file's content, metadata or names updates `changed`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Stamp {
    inode: u64,
    bytes: u64,
    pub(super) changed: FileTime,
}

#[derive(Clone, Debug)]
pub(super) struct Directory {
    pub(super) inode: u64,
    /// Whether the directory hides the directories of this name in lower layers.
    pub(super) opaque: bool,
    pub(super) details: Details,
}

/// The metadata of a file, as a container sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Details {
    /// The metadata that a supervisor can restore.
    pub(super) original: Original,
    pub(super) flags: u32,
    /// Whether the file has other hard links. This is always false for a directory.
    pub(super) is_linked: bool,
}

impl Entry {
    /// Reads the entry at a path, or returns `None` if there is none. `prefix` is the name prefix of the overlay's own
    /// extended attributes.
    pub(super) fn read(path: &Path, prefix: &str) -> Result<Option<Self>, Unfit> {
        let about = match fs::symlink_metadata(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            about => about?,
        };
        Ok(Some(if about.is_dir() {
            Self::Directory(Directory::read(path, &about, prefix)?)
        } else if about.file_type().is_char_device() && about.rdev() == 0 {
            Self::Whiteout
        } else {
            Self::File(Stamp { inode: about.ino(), bytes: about.len(), changed: FileTime::changed(&about) })
        }))
    }
}

impl Directory {
    fn read(path: &Path, about: &Metadata, prefix: &str) -> Result<Self, Unfit> {
        let opened = open(path)?;
        let attributes = attributes::read(&opened).map_err(io::Error::from)?;
        if own(&attributes, prefix, "redirect").is_some() {
            // A renamed directory of the image cannot be restored. Its entries are under a different path in the lower
            // layers, and a mount may have moved with it.
            return Err(Obstacle::Irreversible.because("a directory of the image was renamed"));
        }
        let opaque = own(&attributes, prefix, "opaque").is_some_and(|value| value == b"y");
        Ok(Self { inode: about.ino(), opaque, details: Details::of(about, flags(&opened), attributes, prefix)? })
    }
}

impl Details {
    /// Reads the details of a file that is not a directory. Returns `None` if the supervisor could not recreate the
    /// file. That applies to devices, sockets, and files whose content is stored in another layer.
    pub(super) fn read(path: &Path, prefix: &str) -> Result<Option<Self>, Unfit> {
        let about = fs::symlink_metadata(path)?;
        if about.is_file() {
            let opened = open(path)?;
            let attributes = attributes::read(&opened).map_err(io::Error::from)?;
            if ["metacopy", "whiteout"].iter().any(|name| own(&attributes, prefix, name).is_some()) {
                return Ok(None);
            }
            return Self::of(&about, flags(&opened), attributes, prefix).map(Some);
        }
        let mut names = [0; ATTRIBUTE_BYTES_MAX];
        let length = match rustix::fs::llistxattr(path, &mut names) {
            Err(Errno::NOTSUP) => 0,
            length => length.map_err(io::Error::from)?,
        };
        let has_attributes = names[..length].split(|byte| *byte == 0).any(|name| is_seen(name, prefix));
        if has_attributes || !(about.is_symlink() || about.file_type().is_fifo()) {
            return Ok(None);
        }
        let mut details = Self::of(&about, 0, Attributes::new(), prefix)?;
        if about.is_symlink() {
            details.original.target = fs::read_link(path)?.into_os_string().into_vec();
        }
        Ok(Some(details))
    }

    fn of(about: &Metadata, flags: u32, attributes: Attributes, prefix: &str) -> Result<Self, Unfit> {
        let original = Original {
            mode: about.mode(),
            owner: (about.uid(), about.gid()),
            attributes: attributes.into_iter().filter(|(name, _)| is_seen(name, prefix)).collect(),
            bytes: if about.is_file() { about.len() } else { 0 },
            target: Vec::new(),
            modified: FileTime::modified(about),
        };
        let details = Self { original, flags, is_linked: !about.is_dir() && about.nlink() > 1 };
        if details.attribute_bytes() > ATTRIBUTE_BYTES_MAX {
            return Err(Obstacle::TooMuch.because("a file has too many extended attributes"));
        }
        Ok(details)
    }

    pub(super) fn attribute_bytes(&self) -> usize {
        self.original.attributes.iter().map(|(name, value)| name.len() + value.len()).sum()
    }

    /// Whether `docker commit` would preserve all of the entry's extended attributes and its modification time. The
    /// time is ignored for directories, because any commit may lose it.
    pub(super) fn survives_commit(&self) -> bool {
        let Original { attributes, modified, .. } = &self.original;
        attributes.iter().all(|(name, _)| name == b"security.capability")
            && (modified.nanos == 0 || self.original.kind().is_dir())
    }
}

/// Whether two regular files, each of this length, have the same content.
pub(super) fn have_same_content(one: &Path, other: &Path, bytes: u64) -> io::Result<bool> {
    let mut one = open(one)?;
    let mut other = open(other)?;
    let mut of_one = Vec::new();
    let mut of_other = Vec::new();
    let mut left = bytes;
    while left > 0 && of_one == of_other {
        let piece = left.min(PIECE_BYTES);
        for (file, buffer) in [(&mut one, &mut of_one), (&mut other, &mut of_other)] {
            buffer.resize(usize::try_from(piece).map_err(io::Error::other)?, 0);
            file.read_exact(buffer)?;
        }
        left -= piece;
    }
    Ok(of_one == of_other)
}

/// Opens a directory or a regular file, if possible without updating its access time. Image layers are shared, so other
/// containers would see the new time.
pub(super) fn open(path: &Path) -> io::Result<File> {
    let how = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    match rustix::fs::open(path, how | OFlags::NOATIME, Mode::empty()) {
        Err(Errno::PERM) => Ok(rustix::fs::open(path, how, Mode::empty())?.into()),
        opened => Ok(opened?.into()),
    }
}

/// Returns a file's `chattr` flags, or 0 if its file system has none.
fn flags(opened: &File) -> u32 {
    rustix::fs::ioctl_getflags(opened).map_or(0, |flags| flags.bits() & FLAGS)
}

/// Looks up an extended attribute that overlayfs uses internally, such as `opaque`.
fn own<'a>(attributes: &'a Attributes, prefix: &str, name: &str) -> Option<&'a Vec<u8>> {
    attributes.get([prefix, name].concat().as_bytes())
}

/// Whether an extended attribute is visible inside the container. Names with `prefix` are internal to overlayfs, unless
/// `overlay.` follows the prefix. That is how the kernel escapes such a name when the container itself sets it.
fn is_seen(name: &[u8], prefix: &str) -> bool {
    let is_own = name.strip_prefix(prefix.as_bytes()).is_some_and(|rest| !rest.starts_with(b"overlay."));
    !name.is_empty() && !is_own && name != SELINUX_LABEL
}
