//! P15: how much disk space the spools (output files) of all steps take together.
//!
//! Every step has some space of its own. Beyond that all steps share one limit, and a step that finds no space waits in
//! line. While a step waits, stored output is freed sooner, so that the line moves.

use std::path::Path;
use std::sync::Arc;

use longshore_protocol::process::watch;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

/// The unit in which space is counted: one piece of output, as it is read.
const UNIT_BYTES: u64 = 64 * 1024;

/// The disk space that every step may use for its output, regardless of other steps. It equals the amount of output
/// that may be in flight to the coordinator (P15). So a step that is waiting for space always has output in flight, and
/// regains space once the coordinator has stored that output.
pub(crate) const OWN_BYTES: u64 = 8 * 1024 * 1024;

/// By default, the output files of steps may use the disk space that is free at startup, divided by this number. The
/// rest is for the Engine and everything else on the host.
const SHARE_OF_FREE: u64 = 4;

/// The minimum shared space. With less, a step would have to wait for every line.
const SHARED_BYTES_MIN: u64 = 64 * 1024 * 1024;

/// The space that all steps share.
#[derive(Debug)]
pub(crate) struct SpoolSpace {
    /// The free space, in units. The semaphore is fair: the first step in line is served first, however much it asks
    /// for.
    free: Semaphore,
    units: u32,
    /// How many steps are waiting for disk space for their output.
    waiting: watch::Sender<u32>,
}

impl SpoolSpace {
    /// Creates the shared space. Its size is `bytes_max` if that is given, and otherwise a share of the free space in
    /// the state directory.
    pub(crate) fn new(dir: &Path, bytes_max: Option<u64>) -> Arc<Self> {
        let free = || rustix::fs::statvfs(dir).map_or(u64::MAX, |stat| stat.f_bavail.saturating_mul(stat.f_frsize));
        Self::of(bytes_max.unwrap_or_else(|| (free() / SHARE_OF_FREE).max(SHARED_BYTES_MIN)))
    }

    pub(crate) fn of(bytes: u64) -> Arc<Self> {
        // Capping the number of units is harmless, because a semaphore can count more units than any disk has.
        let units = u32::try_from(bytes / UNIT_BYTES).unwrap_or(u32::MAX);
        let units = units.min(u32::try_from(Semaphore::MAX_PERMITS).unwrap_or(u32::MAX));
        Arc::new(Self { free: Semaphore::new(units as usize), units, waiting: watch::Sender::new(0) })
    }

    /// One step's share, empty at first.
    pub(crate) fn share(self: &Arc<Self>) -> Arc<Share> {
        Arc::new(Share { of: Arc::clone(self), units: Mutex::new(0) })
    }

    /// Subscribes to the number of steps that are waiting for disk space for their output.
    pub(crate) fn waiting(&self) -> watch::Receiver<u32> {
        self.waiting.subscribe()
    }
}

/// What one step has taken of the shared space. The space is released when this value is dropped.
#[derive(Debug)]
pub(crate) struct Share {
    of: Arc<SpoolSpace>,
    /// How many units of the shared disk space the step holds, in addition to the space that every step is guaranteed.
    units: Mutex<u32>,
}

/// How many shared units a step needs to hold this many bytes.
fn units_for(bytes: u64) -> u32 {
    u32::try_from(bytes.saturating_sub(OWN_BYTES).div_ceil(UNIT_BYTES)).unwrap_or(u32::MAX)
}

impl Share {
    /// Reserves space for this many bytes in total, if there is enough and nobody waits for it.
    pub(crate) fn try_reserve(&self, bytes: u64) -> bool {
        let mut units = self.units.lock();
        let more = units_for(bytes).saturating_sub(*units);
        let Ok(permits) = self.of.free.try_acquire_many(more) else { return false };
        permits.forget();
        *units += more;
        true
    }

    /// Waits in line until this many bytes in total are reserved. At most one call per step may wait.
    pub(crate) async fn reserve(&self, bytes: u64) {
        let _waiting = Waiting::begin(&self.of.waiting);
        let wanted = units_for(bytes);
        if wanted > self.of.units {
            // The step needs more than the total shared space, so joining the queue would block all other steps for
            // nothing. Only space that the step frees itself can help.
            return std::future::pending().await;
        }
        let more = wanted.saturating_sub(*self.units.lock());
        // Acquiring cannot fail, because the semaphore is never closed. If the step needs less space by the time that
        // the wait ends, the next `shrink` releases the surplus.
        if let Ok(permits) = self.of.free.acquire_many(more).await {
            permits.forget();
            *self.units.lock() += more;
        }
    }

    /// Shrinks the step's reservation to this many bytes in total, and releases the rest.
    pub(crate) fn shrink(&self, bytes: u64) {
        let mut units = self.units.lock();
        let surplus = units.saturating_sub(units_for(bytes));
        *units -= surplus;
        self.of.free.add_permits(surplus as usize);
    }

    /// Whether any step of this worker waits for space.
    pub(crate) fn is_scarce(&self) -> bool {
        *self.of.waiting.borrow() > 0
    }

    /// See [`SpoolSpace::waiting`].
    pub(crate) fn waiting(&self) -> watch::Receiver<u32> {
        self.of.waiting()
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let units = *self.units.lock();
        self.of.free.add_permits(units as usize);
    }
}

/// A guard that counts a step as waiting for space until the guard is dropped.
struct Waiting<'a>(&'a watch::Sender<u32>);

impl<'a> Waiting<'a> {
    fn begin(waiting: &'a watch::Sender<u32>) -> Self {
        waiting.send_modify(|waiting| *waiting += 1);
        Self(waiting)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|waiting| *waiting -= 1);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    const MIB: u64 = 1024 * 1024;

    #[test]
    fn p15_each_step_has_space_of_its_own_and_all_share_the_rest() {
        let space = SpoolSpace::of(4 * MIB);
        let [first, second] = [space.share(), space.share()];
        assert!(first.try_reserve(OWN_BYTES + 4 * MIB));
        assert!(second.try_reserve(OWN_BYTES), "its own space");
        assert!(!second.try_reserve(OWN_BYTES + 1));
        first.shrink(OWN_BYTES + 3 * MIB);
        assert!(second.try_reserve(OWN_BYTES + MIB) && !second.try_reserve(OWN_BYTES + MIB + 1));
        drop(first);
        assert!(second.try_reserve(OWN_BYTES + 4 * MIB));
        assert!(!second.try_reserve(OWN_BYTES + 4 * MIB + 1), "a single step gets all of it, and no more");
    }

    #[test]
    fn p15_the_first_in_line_is_served_first() {
        let space = SpoolSpace::of(2 * MIB);
        let shares = [space.share(), space.share(), space.share()];
        assert!(shares[0].try_reserve(OWN_BYTES + 2 * MIB) && !shares[0].is_scarce());
        let mut large = Box::pin(shares[1].reserve(OWN_BYTES + 2 * MIB));
        assert!(large.as_mut().now_or_never().is_none());
        let mut small = Box::pin(shares[2].reserve(OWN_BYTES + 1));
        assert!(small.as_mut().now_or_never().is_none());
        assert_eq!(*space.waiting().borrow(), 2);
        // There is only enough space for the small request, but that request does not jump the queue.
        shares[0].shrink(OWN_BYTES + MIB);
        assert!(!shares[0].try_reserve(OWN_BYTES + 2 * MIB) && small.as_mut().now_or_never().is_none());
        shares[0].shrink(0);
        assert!(large.as_mut().now_or_never().is_some() && small.as_mut().now_or_never().is_none());
        shares[1].shrink(0);
        assert!(small.as_mut().now_or_never().is_some());
        drop((large, small));
        assert!(!shares[0].is_scarce());
    }

    #[test]
    fn p15_a_step_that_wants_more_than_there_is_blocks_nobody() {
        let space = SpoolSpace::of(2 * MIB);
        let [greedy, other] = [space.share(), space.share()];
        let mut endless = Box::pin(greedy.reserve(OWN_BYTES + 3 * MIB));
        assert!(endless.as_mut().now_or_never().is_none() && other.is_scarce());
        assert!(other.try_reserve(OWN_BYTES + 2 * MIB));
        drop(endless);
        assert!(!other.is_scarce());
    }
}
