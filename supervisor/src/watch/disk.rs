//! Decides when to measure what a command has written, and whether that is too much.
//!
//! Measuring is expensive, because it calls `stat` on every file. The drop in the disks' free space is cheap to query,
//! and is an upper bound on what the command has written. So the files are measured only when that bound exceeds the
//! limit.

use std::time::SystemTime;

use longshore_supervisor::full_disk::{is_out_of_bytes, is_out_of_inodes};
use longshore_supervisor::wire::{Hit, StartCommand};

use super::written::Measuring;
use crate::clock;

/// A disk is nearly full when its free space is below both 2 % and this size. The worker and the Engine need that
/// reserve.
const RESERVE_BYTES_MAX: u64 = 1 << 30;

/// A command that has written less than this is not blamed for a full disk.
const FILLER_BYTES_MIN: u64 = 256 << 20;

/// The equivalents of `RESERVE_BYTES_MAX` and `FILLER_BYTES_MIN` in inodes. By default, ext4 has one inode for every 16
/// KiB.
const RESERVE_INODES_MAX: u64 = RESERVE_BYTES_MAX >> 14;
const FILLER_FILES_MIN: u64 = FILLER_BYTES_MIN >> 14;

/// If a command has a disk limit, its files are measured at this interval even if the free space has not dropped. Other
/// processes may free space, which would hide the command's writes.
const MEASURE_EVERY_MS: u64 = 30_000;

/// The time limit for the final measurement, during which the supervisor does nothing else.
const LAST_MEASURING_MS_MAX: u64 = 5_000;

/// Upper bounds on how fast a command can use up a disk's bytes and inodes, by writing into the page cache.
const BYTES_PER_MS_MAX: u64 = 4 << 20;
const FILES_PER_MS_MAX: u64 = 200;

pub(super) struct Disk {
    limit: Option<u64>,
    began: SystemTime,
    /// The paths that the command can write to (`/`, caches and volumes), each with its free space at the last check.
    places: Vec<(String, Option<u64>)>,
    is_nearly_full: bool,
    lacks_inodes: bool,
    /// Whether any check has found a disk on which writes fail.
    was_exhausted: bool,
    /// How soon after the last check a disk could be full.
    ms_until_full: u64,
    /// The total number of free inodes on the monitored disks at the last check.
    free_inodes: u64,
    /// An upper bound on the number of files that the command has created.
    files_bound: u64,
    /// An upper bound on the number of bytes that the command has written.
    bound: u64,
    /// The measurement in progress, its start time, and the value of `bound` at that time.
    measuring: Option<(Measuring, u64, u64)>,
    /// The earliest time for the next measurement. The pause is as long as the last measurement took, so at most half
    /// of the time is spent measuring. Routine measurements, due at `not_after_ms`, take at most a fiftieth of the
    /// time.
    not_before_ms: u64,
    not_after_ms: u64,
}

impl Disk {
    pub(super) fn begin(start: &StartCommand) -> Self {
        let mounts = start.caches.iter().map(|cache| &cache.path).chain(&start.volumes).cloned();
        let places = ["/".to_owned()].into_iter().chain(mounts).map(|place| (place, None)).collect();
        let limit = start.guards.disk_bytes;
        let not_after_ms = clock::boot_ms() + MEASURE_EVERY_MS;
        let mut disk = Self {
            limit,
            began: SystemTime::now(),
            places,
            is_nearly_full: false,
            lacks_inodes: false,
            was_exhausted: false,
            ms_until_full: u64::MAX,
            free_inodes: 0,
            files_bound: 0,
            bound: 0,
            measuring: None,
            not_before_ms: 0,
            not_after_ms,
        };
        disk.ask_disks();
        disk
    }

    /// How soon the disks must be checked again. A program whose write fails often deletes its file at once, so a full
    /// disk is seen only by a check that comes while the disk fills up.
    pub(super) fn ms_until_full(&self) -> u64 {
        if self.was_exhausted { u64::MAX } else { self.ms_until_full.max(1) }
    }

    pub(super) fn is_measuring(&self) -> bool {
        self.measuring.is_some()
    }

    /// Checks the free disk space, and starts measuring the command's files if a measurement is due.
    pub(super) fn look(&mut self, now_ms: u64) {
        self.ask_disks();
        let may_be_over = self.is_over(self.bound) || self.fills_host(self.bound, self.files_bound);
        let is_due =
            (may_be_over && now_ms >= self.not_before_ms) || (self.limit.is_some() && now_ms >= self.not_after_ms);
        if is_due && !self.is_measuring() {
            self.measuring = Some((Measuring::since(self.began), now_ms, self.bound));
            self.files_bound = 0;
        }
    }

    pub(super) fn measure_some(&mut self, hit: &mut Hit) {
        let Some((mut measuring, began_ms, bound_then)) = self.measuring.take() else { return };
        let is_done = measuring.advance();
        if measuring.is_partial && is_done {
            measuring.bytes = measuring.bytes.max(bound_then);
        }
        hit.disk |= self.is_over(measuring.bytes);
        hit.host_disk |= !hit.disk && self.fills_host(measuring.bytes, measuring.files);
        if is_done {
            let now_ms = clock::boot_ms();
            self.bound = measuring.bytes + (self.bound - bound_then);
            self.files_bound += measuring.files;
            self.not_before_ms = now_ms + (now_ms - began_ms);
            self.not_after_ms = now_ms + MEASURE_EVERY_MS.max(50 * (now_ms - began_ms));
        } else if !hit.disk && !hit.host_disk {
            self.measuring = Some((measuring, began_ms, bound_then));
        }
    }

    /// Checks once more, after the command has ended, whether it exceeded its disk limit. The result is only
    /// informational, so the measurement gives up if it takes too long.
    pub(super) fn is_over_at_the_end(&mut self) -> bool {
        self.measuring = None;
        if self.limit.is_none() {
            return false;
        }
        self.ask_disks();
        self.is_over(self.bound) && {
            let mut measuring = Measuring::since(self.began);
            let until_ms = clock::boot_ms() + LAST_MEASURING_MS_MAX;
            while !measuring.advance() && !self.is_over(measuring.bytes) && clock::boot_ms() < until_ms {}
            self.is_over(measuring.bytes)
        }
    }

    /// Whether a disk had no bytes or no inodes left, now or at an earlier check.
    pub(super) fn was_exhausted(&mut self) -> bool {
        self.ask_disks();
        self.was_exhausted
    }

    fn is_over(&self, bytes: u64) -> bool {
        self.limit.is_some_and(|limit| bytes > limit)
    }

    fn fills_host(&self, bytes: u64, files: u64) -> bool {
        (self.is_nearly_full && bytes > FILLER_BYTES_MIN) || (self.lacks_inodes && files > FILLER_FILES_MIN)
    }

    fn ask_disks(&mut self) {
        self.is_nearly_full = false;
        self.lacks_inodes = false;
        self.ms_until_full = u64::MAX;
        let inodes_before = std::mem::take(&mut self.free_inodes);
        for (place, before) in &mut self.places {
            let Ok(disk) = rustix::fs::statvfs(place.as_str()) else { continue };
            // Track the free blocks as well as the available ones, because root can also write to the reserved blocks.
            let [all, free, available] =
                [disk.f_blocks, disk.f_bfree, disk.f_bavail].map(|it| it.saturating_mul(disk.f_frsize));
            self.bound = self.bound.saturating_add(before.replace(free).unwrap_or(free).saturating_sub(free));
            self.is_nearly_full |= available < (all / 50).min(RESERVE_BYTES_MAX);
            self.lacks_inodes |= disk.f_ffree < (disk.f_files / 50).min(RESERVE_INODES_MAX);
            self.free_inodes = self.free_inodes.saturating_add(disk.f_ffree);
            self.was_exhausted |= is_out_of_bytes(available, all) || is_out_of_inodes(disk.f_ffree, disk.f_files);
            // A file system that does not count its bytes or inodes reports a total of zero.
            for (total, left_ms) in
                [(all, available / BYTES_PER_MS_MAX), (disk.f_files, disk.f_ffree / FILES_PER_MS_MAX)]
            {
                if total > 0 {
                    self.ms_until_full = self.ms_until_full.min(left_ms);
                }
            }
        }
        self.files_bound = self.files_bound.saturating_add(inodes_before.saturating_sub(self.free_inodes));
    }
}
