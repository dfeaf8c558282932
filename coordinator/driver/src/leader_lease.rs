//! Tells whether this coordinator can be sure that it is still the leader (P21).
//!
//! A leader that wakes from a freeze learns only from its next transaction that it was replaced. Until then, it must
//! not publish messages or answer requests from memory, because its successor may have changed the state.

use std::time::Duration;

use longshore_protocol::process::watch;
use longshore_storage::store::epoch::LAPSE_MS;

use crate::clock_jumps::ClockReading;

/// The period after a transaction in which no other coordinator can take over. Clones share one lease.
#[derive(Clone, Default)]
pub struct LeaderLease {
    /// When the current term's last saved transaction began.
    renewed: watch::Sender<Option<ClockReading>>,
}

impl LeaderLease {
    /// Waits until the lease is valid. That may never happen, so the caller must stop waiting when its term ends.
    pub async fn wait_until_valid(&self) {
        // The monotonic clock stands still while a host is suspended, so a suspension shows only as a clock jump.
        let is_recent = |it: ClockReading| it.elapsed() < Duration::from_millis(LAPSE_MS) && it.jump_ms().is_none();
        // The channel cannot close, because `self` holds a sender.
        drop(self.renewed.subscribe().wait_for(|renewed| renewed.is_some_and(is_recent)).await);
    }

    /// Records that a transaction which began at `begun` was saved.
    pub(crate) fn renew(&self, begun: ClockReading) {
        self.renewed.send_replace(Some(begun));
    }

    /// Invalidates the lease at the end of a term.
    pub(crate) fn revoke(&self) {
        self.renewed.send_replace(None);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_lease_is_valid_from_a_renewal_until_it_expires_or_is_revoked() {
        let lease = LeaderLease::default();
        let is_valid = || lease.wait_until_valid().now_or_never().is_some();
        assert!(!is_valid());
        lease.renew(ClockReading::now());
        assert!(is_valid());

        tokio::time::advance(Duration::from_millis(LAPSE_MS)).await;
        let mut waiting = Box::pin(lease.wait_until_valid());
        assert!(waiting.as_mut().now_or_never().is_none());
        lease.renew(ClockReading::now());
        assert!(waiting.now_or_never().is_some());

        lease.revoke();
        assert!(!is_valid());
    }
}
