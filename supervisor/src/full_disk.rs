//! Says when a disk is so full that writes fail. A command that fails on such a disk is not to blame.
//!
//! A disk counts as full slightly before its free space reaches zero, because a file system refuses writes a little
//! early, and because a failing command deletes its temporary files. The thresholds are small, so that a real failure
//! on a crowded disk is still attributed to the command.

const BYTES_MAX: u64 = 16 << 20;
const INODES_MAX: u64 = 1024;

/// A small disk counts as full when its free space is below its size divided by this number.
const DIVISOR: u64 = 200;

/// Whether a disk of `total` bytes has almost no free space.
pub fn is_out_of_bytes(available: u64, total: u64) -> bool {
    available < (total / DIVISOR).min(BYTES_MAX)
}

/// Whether a disk has almost no inodes available. A file system without an inode limit, such as Btrfs, reports a
/// `total` of zero.
pub fn is_out_of_inodes(available: u64, total: u64) -> bool {
    available < (total / DIVISOR).min(INODES_MAX)
}
