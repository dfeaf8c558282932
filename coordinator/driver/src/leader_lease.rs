//! Tells whether this coordinator can be sure that it is still the leader (P21).
//!
//! A leader that wakes from a freeze does not know at once that it was replaced. It must find out before it publishes
//! messages or answers requests from memory, because its successor may have changed the state.

use std::time::Duration;

use longshore_protocol::Epoch;
use longshore_protocol::process::watch;
use longshore_storage::store::epoch::LAPSE_MS;
use longshore_storage::store::{Store, StoreError};

use crate::clock_jumps::ClockReading;

/// The period after a transaction in which no other coordinator can take over. Clones share one lease.
#[derive(Clone, Default)]
pub struct LeaderLease(watch::Sender<LastTerm>);

#[derive(Clone, Copy, Default)]
struct LastTerm {
    epoch: Option<Epoch>,
    /// When the term's last saved transaction began.
    renewed: Option<ClockReading>,
}

impl LastTerm {
    fn is_valid(&self) -> bool {
        // The monotonic clock stands still while a host is suspended, so a suspension shows only as a clock jump.
        self.renewed.is_some_and(|at| at.elapsed() < Duration::from_millis(LAPSE_MS) && at.jump_ms().is_none())
    }
}

impl LeaderLease {
    /// Starts a new term. The lease becomes valid with the term's first transaction.
    pub fn begin(&self, epoch: Epoch) {
        self.0.send_replace(LastTerm { epoch: Some(epoch), renewed: None });
    }

    /// The epoch of the last term, as long as no other coordinator can have taken over.
    pub fn valid_epoch(&self) -> Option<Epoch> {
        let term = *self.0.borrow();
        term.epoch.filter(|_| term.is_valid())
    }

    /// Whether another coordinator has taken over. If the lease has expired, this reads the store instead of waiting
    /// for a renewal, so that slow transactions do not delay the caller.
    pub async fn has_successor(&self, store: &dyn Store) -> Result<bool, StoreError> {
        let term = *self.0.borrow();
        Ok(!term.is_valid() && term.epoch != Some(store.epoch().await?))
    }

    /// Waits until the lease is valid. That may never happen, so the caller must stop waiting when its term ends.
    pub(crate) async fn wait_until_valid(&self) {
        // The channel cannot close, because `self` holds a sender.
        drop(self.0.subscribe().wait_for(LastTerm::is_valid).await);
    }

    /// Records that a transaction which began at `begun` was saved.
    pub(crate) fn renew(&self, begun: ClockReading) {
        self.0.send_modify(|term| term.renewed = Some(begun));
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use longshore_storage::store::sqlite::SqliteStore;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_lease_is_valid_from_a_renewal_until_it_expires_or_the_next_term_begins() {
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

        lease.begin(Epoch(2));
        assert!(!is_valid());
        assert_eq!(lease.valid_epoch(), None);
        lease.renew(ClockReading::now());
        assert_eq!(lease.valid_epoch(), Some(Epoch(2)));
    }

    #[tokio::test]
    async fn without_a_renewal_the_store_says_whether_there_is_a_successor() {
        let dir = tempfile::TempDir::new().unwrap();
        let store: &dyn Store = &SqliteStore::open(&dir.path().join("state.db")).await.unwrap();
        let epoch = store.take_epoch("first").await.unwrap().unwrap();
        let lease = LeaderLease::default();
        lease.begin(epoch);
        assert!(!lease.has_successor(store).await.unwrap());

        store.release_epoch(epoch).await.unwrap();
        assert!(!lease.has_successor(store).await.unwrap());
        store.take_epoch("second").await.unwrap().unwrap();
        assert!(lease.has_successor(store).await.unwrap());
    }
}
