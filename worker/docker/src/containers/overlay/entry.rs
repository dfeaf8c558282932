//! One file of a layer, with all that shows whether it has changed.

use std::fs;
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::Path;

use longshore_supervisor::attributes::{self, Attributes};
use longshore_supervisor::wire::FileTime;
use rustix::fs::{Mode, OFlags};

/// The flags of `chattr` that new files inherit or that change how a directory works: `sucSiadA`, `D`, `C` and `F`. The
/// file system sets others by itself, when a directory grows for example.
const FLAGS: u32 = 0xff | 0x1_0000 | 0x80_0000 | 0x4000_0000;

/// A directory with more bytes of attributes is refused, because a baseline keeps them in memory. All that ext4 allows.
const ATTRIBUTE_BYTES_MAX: usize = 4096;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Entry {
    Directory(Directory),
    /// Marks a file of a lower layer as deleted.
    Whiteout,
    /// Any other kind. Every change of its content, metadata or names moves `changed`.
    File {
        inode: u64,
        bytes: u64,
        changed: FileTime,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Directory {
    pub(super) settings: Settings,
    /// It hides the directories of this name in lower layers.
    pub(super) opaque: bool,
    pub(super) modified: FileTime,
}

/// What must stay the same in a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Settings {
    mode: u32,
    owner: (u32, u32),
    flags: u32,
    attributes: Attributes,
}

impl Entry {
    /// `prefix` is that of the overlay's own attributes.
    pub(super) fn read(path: &Path, prefix: &str) -> io::Result<Self> {
        let about = fs::symlink_metadata(path)?;
        Ok(if about.is_dir() {
            Self::Directory(Directory::read(path, &about, prefix)?)
        } else if about.file_type().is_char_device() && about.rdev() == 0 {
            Self::Whiteout
        } else {
            Self::File { inode: about.ino(), bytes: about.len(), changed: FileTime::changed(&about) }
        })
    }
}

impl Directory {
    fn read(path: &Path, about: &fs::Metadata, prefix: &str) -> io::Result<Self> {
        let how = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let opened = rustix::fs::open(path, how, Mode::empty())?;
        let mut attributes = attributes::read(&opened)?;
        let own = |name: &str| attributes.get([prefix, name].concat().as_bytes());
        if own("redirect").is_some() {
            return Err(io::Error::other("a directory of the image was renamed"));
        }
        let opaque = own("opaque").is_some_and(|value| value == b"y");
        // A container sees neither: under SELinux all its files have the label of its mount.
        attributes.retain(|name, _| !name.starts_with(prefix.as_bytes()) && name != b"security.selinux");
        if attributes.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>() > ATTRIBUTE_BYTES_MAX {
            return Err(io::Error::other("a directory has too many extended attributes"));
        }
        // Not every file system has flags.
        let flags = rustix::fs::ioctl_getflags(&opened).map_or(0, |flags| flags.bits() & FLAGS);
        let settings = Settings { mode: about.mode(), owner: (about.uid(), about.gid()), flags, attributes };
        Ok(Self { settings, opaque, modified: FileTime::modified(about) })
    }
}
