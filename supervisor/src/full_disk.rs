//! Says when a disk is so full that writes fail. A command that fails on such a disk is not to blame.
//!
//! The limits are above zero, because a file system refuses writes a little early, and a failing command deletes its
//! temporary files. They are small, so that a real failure on a crowded disk is still attributed to the command.

const BYTES_MAX: u64 = 16 << 20;
const INODES_MAX: u64 = 1024;

/// On a small disk, the limit is the disk's size divided by this number.
const DIVISOR: u64 = 200;

/// Whether a disk of `total` bytes has next to none available.
pub fn is_out_of_bytes(available: u64, total: u64) -> bool {
    available < (total / DIVISOR).min(BYTES_MAX)
}

/// Whether a disk has almost no inodes available. A file system without an inode limit, such as Btrfs, reports a
/// `total` of zero.
pub fn is_out_of_inodes(available: u64, total: u64) -> bool {
    available < (total / DIVISOR).min(INODES_MAX)
}
