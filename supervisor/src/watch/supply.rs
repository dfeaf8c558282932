//! The bytes or the inodes of one disk, and how much of them one command may take.

/// A command that takes all that was free has a share of this many parts.
const WHOLE_SHARE: u64 = 1_000_000;

/// The thresholds for one kind of supply.
#[derive(Clone, Copy)]
pub(super) struct Kind {
    /// The largest [reserve](Supply::reserve).
    reserve_max: u64,
    /// A command that has taken less than this is not stopped for a full disk.
    filler_min: u64,
    /// An upper bound on how fast a command can use up the supply, by writing into the page cache.
    per_ms_max: u64,
}

pub(super) const BYTES: Kind = Kind { reserve_max: 1 << 30, filler_min: 256 << 20, per_ms_max: 4 << 20 };

/// By default, ext4 has one inode for every 16 KiB.
pub(super) const INODES: Kind =
    Kind { reserve_max: BYTES.reserve_max >> 14, filler_min: BYTES.filler_min >> 14, per_ms_max: 200 };

pub(super) struct Supply {
    kind: Kind,
    /// Zero for a file system that does not count this kind.
    total: u64,
    left: u64,
    /// What was left when the command started. It counts as at least a tenth of the disk, so that a command does not
    /// have a large share merely because others had filled the disk before.
    room: u64,
}

impl Supply {
    pub(super) fn new(kind: Kind, total: u64, left: u64) -> Self {
        Self { kind, total, left, room: left.max(total / 10) }
    }

    pub(super) fn set_left(&mut self, left: u64) {
        self.left = left;
    }

    /// How soon the supply could be used up.
    pub(super) fn ms_until_empty(&self) -> u64 {
        if self.total == 0 { u64::MAX } else { self.left / self.kind.per_ms_max }
    }

    /// The share of the room that a command has if it has `taken` this much, in millionths.
    pub(super) fn share(&self, taken: u64) -> u64 {
        taken.saturating_mul(WHOLE_SHARE).checked_div(self.room).unwrap_or(0).min(WHOLE_SHARE)
    }

    /// Whether a command that has `taken` this much must be stopped.
    ///
    /// The larger a command's share, the earlier it is stopped: between twice the reserve and the reserve itself. So
    /// the command that has taken most goes first, and its neighbours can use the space that this frees.
    pub(super) fn is_filled_by(&self, taken: u64) -> bool {
        let reserve = self.reserve();
        taken > self.kind.filler_min && self.left < reserve + reserve * self.share(taken) / WHOLE_SHARE
    }

    /// What must stay free for the worker, the Engine and other commands: 2 % of the disk, within limits.
    ///
    /// Removing a stopped command's files takes seconds, during which its neighbours go on writing. Nothing stops them
    /// below `filler_min`, so the reserve holds that much, unless it is more than an eighth of the disk.
    fn reserve(&self) -> u64 {
        (self.total / 50).clamp(self.kind.filler_min.min(self.total / 8), self.kind.reserve_max)
    }

    /// Whether a command's files should be measured again, if it had taken `measured` and has now taken at most
    /// `bound`. A measurement takes time, so it must be recent by the time the supply runs low. Measuring whenever a
    /// quarter of the rest has gone takes few measurements even for a large disk.
    pub(super) fn has_outdated(&self, measured: u64, bound: u64) -> bool {
        let has_dropped = self.total > 0 && bound.saturating_sub(measured) > self.left / 4;
        (bound > self.kind.filler_min && has_dropped) || self.is_filled_by(bound)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    fn disk(left_at_start: u64, left: u64) -> Supply {
        let mut supply = Supply::new(BYTES, 500 * GIB, left_at_start);
        supply.set_left(left);
        supply
    }

    #[test]
    fn the_command_that_has_taken_most_is_stopped_first_and_before_the_reserve() {
        let low = disk(100 * GIB, 3 * GIB / 2);
        assert!(low.is_filled_by(90 * GIB) && !low.is_filled_by(8 * GIB));
        assert!(!disk(100 * GIB, 3 * GIB).is_filled_by(97 * GIB));
    }

    #[test]
    fn a_small_disk_keeps_room_for_a_neighbour_that_is_too_small_to_be_stopped() {
        let mut small = Supply::new(BYTES, 4 * GIB, 4 * GIB);
        small.set_left(BYTES.filler_min + 1);
        assert!(small.is_filled_by(3 * GIB));
        small.set_left(2 * BYTES.filler_min);
        assert!(!small.is_filled_by(3 * GIB));
    }

    #[test]
    fn a_disk_that_others_have_filled_gives_a_small_share() {
        let low = disk(GIB + GIB / 2, GIB / 2);
        assert!(low.is_filled_by(GIB) && !low.is_filled_by(GIB / 8));
        assert_eq!(low.share(GIB), 20_000);
    }

    #[test]
    fn a_file_system_without_inodes_never_runs_out() {
        let none = Supply::new(INODES, 0, 0);
        assert_eq!((none.is_filled_by(1 << 20), none.ms_until_empty()), (false, u64::MAX));
        assert!(!none.has_outdated(0, 1 << 20));
    }
}
