//! Decides when to measure what a command has written, and whether that is too much.
//!
//! Measuring is expensive, because it calls `stat` on every file. The drop in the disks' free space is cheap to query,
//! and is an upper bound on what the command has written. So the files are measured only when that bound exceeds the
//! command's limit, or is large beside what the disk has left.

use std::time::SystemTime;

use longshore_supervisor::full_disk::{is_out_of_bytes, is_out_of_inodes};
use longshore_supervisor::wire::{Hit, StartCommand};
use rustix::fs::StatVfs;

use super::supply::{BYTES, INODES, Supply};
use super::written::{Measuring, Written};
use crate::clock;

/// If a command has a disk limit, its files are measured at this interval even if the free space has not dropped. Other
/// processes may free space, which would hide the command's writes.
const MEASURE_EVERY_MS: u64 = 30_000;

/// The time limit for the final measurement, during which the supervisor does nothing else.
const LAST_MEASURING_MS_MAX: u64 = 5_000;

pub(super) struct Disk {
    limit: Option<u64>,
    began: SystemTime,
    /// The paths that the command can write to: `/`, caches and volumes.
    places: Vec<Place>,
    /// Whether any check has found a disk on which writes fail.
    was_exhausted: bool,
    /// The paths of the caches.
    caches: Vec<String>,
    /// The result of the last complete measurement, less the space that has become free since. So files that the
    /// command has deleted do not count.
    measured: Written,
    /// The part of `measured` that lies outside the caches.
    own: Written,
    /// An upper bound on what the command has written.
    bound: Written,
    /// The measurement in progress, its start time, and the value of `bound` at that time.
    measuring: Option<(Measuring, u64, Written)>,
    /// The earliest time for the next measurement. The pause is as long as the last measurement took, so at most half
    /// of the time is spent measuring. Routine measurements, due at `not_after_ms`, take at most a fiftieth of the
    /// time.
    not_before_ms: u64,
    not_after_ms: u64,
}

struct Place {
    path: String,
    bytes: Supply,
    inodes: Supply,
    /// What was free at the last check. That includes the reserved blocks, because root can write to them.
    free: Written,
}

impl Disk {
    pub(super) fn begin(start: &StartCommand) -> Self {
        let caches: Vec<_> = start.caches.iter().map(|cache| cache.path.clone()).collect();
        let mounts = caches.iter().chain(&start.volumes).cloned();
        let mut disk = Self {
            limit: start.guards.disk_bytes,
            began: SystemTime::now(),
            places: ["/".to_owned()].into_iter().chain(mounts).filter_map(Place::at).collect(),
            was_exhausted: false,
            caches,
            measured: Written::default(),
            own: Written::default(),
            bound: Written::default(),
            measuring: None,
            not_before_ms: 0,
            not_after_ms: clock::boot_ms() + MEASURE_EVERY_MS,
        };
        disk.ask_disks();
        disk
    }

    /// How soon the disks must be checked again. A program whose write fails often deletes its file at once, so a full
    /// disk is seen only by a check that comes while the disk fills up.
    pub(super) fn ms_until_full(&self) -> u64 {
        let supplies = self.places.iter().flat_map(|place| [&place.bytes, &place.inodes]);
        let soonest = supplies.map(Supply::ms_until_empty).min().filter(|_| !self.was_exhausted);
        soonest.map_or(u64::MAX, |ms| ms.max(1))
    }

    pub(super) fn is_measuring(&self) -> bool {
        self.measuring.is_some()
    }

    /// Checks the free disk space, and starts measuring the command's files if a measurement is due.
    pub(super) fn look(&mut self, now_ms: u64, hit: &mut Hit) {
        self.ask_disks();
        self.note_filler(self.measured, self.own, hit);
        let Self { measured, bound, .. } = *self;
        let is_outdated = |place: &Place| {
            place.bytes.has_outdated(measured.bytes, bound.bytes)
                || place.inodes.has_outdated(measured.files, bound.files)
        };
        let may_be_over = self.is_over(bound) || self.places.iter().any(is_outdated);
        let is_due =
            (may_be_over && now_ms >= self.not_before_ms) || (self.limit.is_some() && now_ms >= self.not_after_ms);
        if is_due && !self.is_measuring() {
            self.measuring = Some((Measuring::since(self.began, &self.caches), now_ms, bound));
        }
    }

    pub(super) fn measure_some(&mut self, hit: &mut Hit) {
        let Some((mut measuring, began_ms, bound_then)) = self.measuring.take() else { return };
        let is_done = measuring.advance();
        let mut written = measuring.written;
        if measuring.is_partial && is_done {
            written.bytes = written.bytes.max(bound_then.bytes);
        }
        hit.disk |= self.is_over(written);
        self.note_filler(written, measuring.own, hit);
        if is_done {
            let now_ms = clock::boot_ms();
            self.measured = written;
            self.own = measuring.own;
            self.bound = written.plus(self.bound.minus(bound_then));
            self.not_before_ms = now_ms + (now_ms - began_ms);
            self.not_after_ms = now_ms + MEASURE_EVERY_MS.max(50 * (now_ms - began_ms));
        } else if !hit.disk && !hit.host_disk {
            self.measuring = Some((measuring, began_ms, bound_then));
        }
    }

    /// Completes `hit` after the command has ended. The last measurement gives up if it takes too long.
    pub(super) fn end(&mut self, hit: &mut Hit) {
        self.measuring = None;
        self.ask_disks();
        if hit.disk {
            return;
        }
        hit.host_disk |= !hit.killed && self.was_exhausted;
        if !hit.host_disk && !self.is_over(self.bound) {
            return;
        }
        let mut measuring = Measuring::since(self.began, &self.caches);
        if self.is_over(self.bound) || self.is_filled_by(self.bound) {
            let until_ms = clock::boot_ms() + LAST_MEASURING_MS_MAX;
            while !measuring.advance() && !self.is_over(measuring.written) && clock::boot_ms() < until_ms {}
        }
        hit.disk = self.is_over(measuring.written);
        if hit.host_disk {
            self.note_filler(measuring.written, measuring.own, hit);
        }
    }

    fn is_over(&self, written: Written) -> bool {
        self.limit.is_some_and(|limit| written.bytes > limit)
    }

    /// Records it if the command must be stopped for having `written` so much, with the share of its `own` files.
    fn note_filler(&self, written: Written, own: Written, hit: &mut Hit) {
        if hit.disk {
            return;
        }
        for place in &self.places {
            for (supply, all, own) in
                [(&place.bytes, written.bytes, own.bytes), (&place.inodes, written.files, own.files)]
            {
                if supply.is_filled_by(all) {
                    hit.host_disk = true;
                    hit.disk_share_ppm = hit.disk_share_ppm.max(u32::try_from(supply.share(own)).unwrap_or(u32::MAX));
                }
            }
        }
    }

    fn is_filled_by(&self, Written { bytes, files }: Written) -> bool {
        self.places.iter().any(|place| place.bytes.is_filled_by(bytes) || place.inodes.is_filled_by(files))
    }

    fn ask_disks(&mut self) {
        for place in &mut self.places {
            let Ok(disk) = rustix::fs::statvfs(place.path.as_str()) else { continue };
            let [all, available] = [disk.f_blocks, disk.f_bavail].map(|it| it.saturating_mul(disk.f_frsize));
            place.bytes.set_left(available);
            place.inodes.set_left(disk.f_ffree);
            let before = std::mem::replace(&mut place.free, free_on(&disk));
            self.bound = self.bound.plus(before.minus(place.free));
            let freed = place.free.minus(before);
            self.measured = self.measured.minus(freed);
            self.own = self.own.minus(freed);
            self.was_exhausted |= is_out_of_bytes(available, all) || is_out_of_inodes(disk.f_ffree, disk.f_files);
        }
    }
}

impl Place {
    fn at(path: String) -> Option<Self> {
        let disk = rustix::fs::statvfs(path.as_str()).ok()?;
        let [all, available] = [disk.f_blocks, disk.f_bavail].map(|it| it.saturating_mul(disk.f_frsize));
        let bytes = Supply::new(BYTES, all, available);
        let inodes = Supply::new(INODES, disk.f_files, disk.f_ffree);
        Some(Self { path, bytes, inodes, free: free_on(&disk) })
    }
}

fn free_on(disk: &StatVfs) -> Written {
    Written { bytes: disk.f_bfree.saturating_mul(disk.f_frsize), files: disk.f_ffree }
}
