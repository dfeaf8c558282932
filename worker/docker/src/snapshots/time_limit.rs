//! How long the Engine may take to write a snapshot. The limit grows with the snapshot's size, and is based on this
//! Engine's measured speed. Speeds differ because the containerd store compresses each layer, and overlay2 does not.

use std::sync::Arc;
use std::time::Duration;

use longshore_engine::clock::averaged;
use parking_lot::Mutex;

/// The time limit for a small snapshot, or one of unknown size. An Engine that hangs must not block a slot for longer.
pub(super) const AT_LEAST: Duration = Duration::from_mins(10);

/// The factor by which the time limit exceeds the expected time. A host that commits several containers at once is
/// several times slower than was measured.
const MARGIN: u32 = 10;

/// The time per megabyte that is assumed until a large snapshot has been measured. Both overlay2 and the containerd
/// store are faster on the reference machine.
const PER_MB_UNMEASURED: Duration = Duration::from_millis(50);

/// The smallest snapshot that is used to measure the speed. The time for a smaller snapshot says little about it.
const MEASURED_MB_MIN: u32 = 100;

/// Computes time limits from the average time that the Engine takes to write a megabyte of a snapshot. Clones share the
/// average.
#[derive(Clone, Default)]
pub(super) struct TimeLimit {
    per_mb: Arc<Mutex<Option<Duration>>>,
}

impl TimeLimit {
    /// The limit for a snapshot of this size.
    pub(super) fn of(&self, bytes: Option<u64>) -> Duration {
        let per_mb = self.per_mb.lock().unwrap_or(PER_MB_UNMEASURED);
        AT_LEAST.max(per_mb.saturating_mul(megabytes(bytes)).saturating_mul(MARGIN))
    }

    /// Updates the average speed with the time that a snapshot took to write.
    pub(super) fn record(&self, bytes: Option<u64>, took: Duration) {
        if megabytes(bytes) >= MEASURED_MB_MIN {
            let mut per_mb = self.per_mb.lock();
            *per_mb = Some(averaged(*per_mb, took / megabytes(bytes)));
        }
    }
}

fn megabytes(bytes: Option<u64>) -> u32 {
    u32::try_from(bytes.unwrap_or(0) / 1_000_000).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GB: u64 = 1_000_000_000;

    #[test]
    fn a_large_snapshot_gets_ten_times_what_the_engine_has_needed() {
        let limit = TimeLimit::default();
        assert_eq!([None, Some(GB)].map(|bytes| limit.of(bytes)), [AT_LEAST; 2]);
        assert_eq!(limit.of(Some(30 * GB)), Duration::from_mins(250));
        limit.record(Some(1_000_000), Duration::from_secs(5));
        limit.record(Some(GB), Duration::from_secs(6));
        assert_eq!(limit.of(Some(30 * GB)), Duration::from_mins(30));
    }
}
