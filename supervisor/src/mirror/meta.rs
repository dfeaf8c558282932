//! The metadata by which a change to a file is recognised.

use std::os::fd::AsFd;
use std::time::Duration;

use rustix::fs::{AtFlags, FileType, Statx, StatxFlags, statx};
use rustix::io::Errno;
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

use super::RelativePath;

/// The resolution of the coarsest file systems, whose times have no fraction.
const COARSE_SECS: i64 = 2;

/// The kernel's clock ticks at most this often.
const TICK: Duration = Duration::from_millis(1);

/// One version of a file. The kernel sets `changed` with every change, and no program can set it back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Meta {
    /// The file type.
    pub kind: FileKind,
    /// The permission bits.
    pub mode: u32,
    /// The uid and the gid.
    pub owner: (u32, u32),
    /// The size. This field and those below are zero for a directory, whose entries are compared one by one.
    pub bytes: u64,
    /// The inode's number.
    pub inode: u64,
    /// The mtime.
    pub modified: Time,
    /// The ctime.
    pub changed: Time,
}

/// The type of a file in a tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileKind {
    /// A regular file.
    File,
    /// A directory.
    Directory,
    /// A symbolic link.
    Link,
    /// A socket, a pipe or a device. These are never copied.
    Special,
    /// A directory whose contents are unknown, because it is locked or too deep.
    Unreadable,
}

/// Seconds and nanoseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Time(pub i64, pub i64);

impl Meta {
    pub(super) fn of(found: &Statx) -> Self {
        let kind = match FileType::from_raw_mode(found.stx_mode.into()) {
            FileType::RegularFile => FileKind::File,
            FileType::Directory => FileKind::Directory,
            FileType::Symlink => FileKind::Link,
            _ => FileKind::Special,
        };
        let all = Self {
            kind,
            mode: u32::from(found.stx_mode) & 0o7777,
            owner: (found.stx_uid, found.stx_gid),
            bytes: found.stx_size,
            inode: found.stx_ino,
            modified: Time(found.stx_mtime.tv_sec, found.stx_mtime.tv_nsec.into()),
            changed: Time::of_change(found),
        };
        if all.is_directory() {
            Self { bytes: 0, inode: 0, modified: Time::default(), changed: Time::default(), ..all }
        } else {
            all
        }
    }

    /// Whether this is a directory whose contents are known.
    pub fn is_directory(&self) -> bool {
        self.kind == FileKind::Directory
    }

    /// A hash of this version of `path`. Both sides of a call must compute the same value, whatever their versions.
    pub fn checksum(&self, path: &RelativePath) -> u64 {
        let Self { kind, mode, owner: (uid, gid), bytes, inode, modified, changed } = *self;
        let mut hash = 1;
        for byte in path.as_bytes() {
            hash = mix(hash, u64::from(*byte));
        }
        for word in [kind as u64, mode.into(), uid.into(), gid.into(), bytes, inode] {
            hash = mix(hash, word);
        }
        for word in [modified.0, modified.1, changed.0, changed.1] {
            hash = mix(hash, word.cast_unsigned());
        }
        hash
    }
}

/// The factor is 2^64 divided by the golden ratio. For each `word`, the function is a bijection.
fn mix(hash: u64, word: u64) -> u64 {
    let product = (hash ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    product ^ (product >> 29)
}

impl Time {
    /// The time that a change would get now, at the earliest.
    pub(super) fn now() -> Self {
        let now = clock_gettime(ClockId::RealtimeCoarse);
        Self(now.tv_sec, now.tv_nsec)
    }

    pub(super) fn of_change(found: &Statx) -> Self {
        Self(found.stx_ctime.tv_sec, found.stx_ctime.tv_nsec.into())
    }

    /// Waits until a further change to a file would get a later ctime than this one. A time that is far ahead comes
    /// from another clock, and is not waited for.
    pub(super) fn wait_until_past(self) {
        let last = if self.1 == 0 { Self(self.0.saturating_add(COARSE_SECS), 0) } else { self };
        while (Self(self.0.saturating_sub(COARSE_SECS), 0)..=last).contains(&Self::now()) {
            std::thread::sleep(TICK);
        }
    }
}

/// Does not follow a link. An empty name means the open file itself.
pub(super) fn stat(directory: impl AsFd, name: &[u8]) -> Result<Statx, Errno> {
    statx(directory, name, AtFlags::SYMLINK_NOFOLLOW | AtFlags::EMPTY_PATH, StatxFlags::BASIC_STATS)
}
