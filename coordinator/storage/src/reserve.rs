//! Disk space that a coordinator sets aside, because SQLite needs room even to open a store or to delete a run.
//!
//! The reserve is a directory of equal files, so that it holds inodes too and can be released in parts. All functions
//! block.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, fallocate, statvfs};
use rustix::io::Errno;

/// The maximum size of the reserved disk space. A running coordinator releases three quarters of it. That is enough for
/// a full write-ahead log of 16 MiB, for copying that log into the database file, and for another 16 MiB.
const BYTES_MAX: u64 = 64 << 20;

/// On a small disk, the reserve is the disk's size divided by this number.
const DISK_DIVISOR: u64 = 8;

/// The number of files in the reserve. Starting a coordinator needs fewer than ten inodes.
const PARTS: u64 = 32;

/// How many files of the reserve a running coordinator holds back when it releases space. They are needed for its next
/// start, because whatever filled the disk may also consume the released space.
const PARTS_FOR_START: u64 = PARTS / 4;

/// A disk with fewer free bytes than this counts as full. The threshold can be low, because a write that fails for lack
/// of space has already used nearly all remaining space.
const FULL_BYTES: u64 = 1 << 20;
const FULL_INODES: u64 = 8;

/// What is free on a disk.
#[derive(Clone, Copy, Debug)]
pub struct Room {
    /// Bytes that any user may write.
    available: u64,
    /// All free bytes, including those that only root may write.
    pub free: u64,
    inodes: u64,
    /// The size of one file of the reserve on this disk.
    pub part_bytes: u64,
}

impl Room {
    /// Measures the free space on the disk that holds `dir`. Returns `None` if that fails.
    pub fn at(dir: &Path) -> Option<Self> {
        let disk = dir.ancestors().find_map(|dir| statvfs(dir).ok()).filter(|disk| disk.f_blocks > 0)?;
        let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
        Some(Self {
            available: bytes(disk.f_bavail),
            free: bytes(disk.f_bfree),
            // Treat a total of zero inodes as unlimited, which is how a file system without an inode limit reports it.
            inodes: if disk.f_files == 0 { u64::MAX } else { disk.f_ffree },
            part_bytes: (bytes(disk.f_blocks) / DISK_DIVISOR).min(BYTES_MAX) / PARTS,
        })
    }

    /// Whether the disk has less free space than a whole reserve takes.
    pub fn is_low(self) -> bool {
        self.available < self.part_bytes * PARTS || self.inodes < 2 * PARTS
    }

    /// Whether the disk has almost no bytes or inodes left.
    pub fn is_full(self) -> bool {
        self.available < FULL_BYTES || self.inodes < FULL_INODES
    }
}

/// The reserve of one state directory.
#[derive(Clone, Debug)]
pub struct Reserve {
    dir: PathBuf,
}

impl Reserve {
    /// The reserve in this state directory. This call does not touch the disk.
    pub fn of(state_dir: &Path) -> Self {
        Self { dir: state_dir.join("reserve") }
    }

    /// The free space on the reserve's disk, or `None` if it cannot be measured.
    pub fn room(&self) -> Option<Room> {
        Room::at(&self.dir)
    }

    /// Whether the disk has too little free space for this process to write. The result depends on the user, because
    /// root can still write to a disk that is full for others.
    pub fn lacks_bytes(&self) -> bool {
        let try_write = || allocate(&mut tempfile::tempfile_in(&self.dir)?, FULL_BYTES);
        self.room().is_some_and(|room| room.available < FULL_BYTES)
            && try_write().is_err_and(|error| error.kind() == io::ErrorKind::StorageFull)
    }

    /// Creates the reserve's missing files, but stops before the disk would become too full to use.
    pub fn fill(&self) -> io::Result<()> {
        let has_room = |room: &Room| room.available >= room.part_bytes + 2 * FULL_BYTES && room.inodes > PARTS;
        for part in (0..PARTS).map(|number| self.part(number)).filter(|part| size(part) == 0) {
            let Some(room) = self.room().filter(has_room) else { break };
            fs::create_dir_all(&self.dir)?;
            allocate(&mut File::create(part)?, room.part_bytes)?;
        }
        Ok(())
    }

    /// Makes room for a process that is about to open the store, if the disk is full. Returns the bytes released.
    pub fn release_for_start(&self) -> u64 {
        if !self.room().is_some_and(Room::is_full) {
            return 0;
        }
        let held = (0..PARTS).filter(|number| self.part(*number).exists()).count() as u64;
        self.release_all_but(PARTS_FOR_START.min(held / 2))
    }

    /// Makes room for a running coordinator. Returns the bytes released.
    pub fn release(&self) -> u64 {
        self.release_all_but(PARTS_FOR_START)
    }

    fn release_all_but(&self, kept: u64) -> u64 {
        let remove = |part: PathBuf| {
            let bytes = size(&part);
            fs::remove_file(part).map_or(0, |()| bytes)
        };
        (kept..PARTS).map(|number| self.part(number)).map(remove).sum()
    }

    fn part(&self, number: u64) -> PathBuf {
        self.dir.join(number.to_string())
    }
}

fn size(file: &Path) -> u64 {
    fs::metadata(file).map_or(0, |about| about.len())
}

fn allocate(file: &mut File, bytes: u64) -> io::Result<()> {
    match fallocate(&*file, FallocateFlags::empty(), 0, bytes) {
        // Write pseudo-random bytes, because a file system may compress zeros.
        Err(Errno::OPNOTSUPP) => io::copy(&mut blake3::Hasher::new().finalize_xof().take(bytes), file).map(drop),
        allocated => Ok(allocated?),
    }
}
