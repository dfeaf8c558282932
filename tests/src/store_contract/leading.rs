//! One process leads, and nobody else writes (P21).

use std::time::Duration;

use futures_util::future::join_all;
use longshore_protocol::Epoch;
use longshore_storage::store::StoreError;
use longshore_storage::store::batch::Batch;
use longshore_storage::store::epoch::LAPSE_MS;
use longshore_storage::store::recover::Counters;
use tokio::time::Instant;

use super::rows::{entries, heard, message};
use super::{TestDatabase, open_warm};

const LAPSE: Duration = Duration::from_millis(LAPSE_MS);

/// How often a test tries to take an epoch that expires.
const LOOK: Duration = Duration::from_millis(50);

/// Tests rule P21 of `docs/internals/protocol.md`.
pub async fn p21_only_one_store_holds_the_epoch_until_it_is_released(database: &impl TestDatabase) {
    let first = open_warm(database).await;
    let second = open_warm(database).await;
    let epoch = first.take_epoch("first").await.unwrap().expect("nobody leads");
    assert_eq!(epoch, Epoch(1));
    assert_eq!(second.take_epoch("second").await.unwrap(), None);
    first.save(epoch, &Batch::default()).await.unwrap();
    assert_eq!(second.take_epoch("second").await.unwrap(), None);
    first.release_epoch(epoch).await.unwrap();
    assert_eq!(second.take_epoch("second").await.unwrap(), Some(Epoch(2)));
    assert_eq!(first.take_epoch("first").await.unwrap(), None);
}

/// P21: each time the epoch is free, exactly one of the competing processes takes it.
pub async fn p21_one_of_many_concurrent_attempts_takes_the_epoch(database: &impl TestDatabase) {
    let mut stores = Vec::new();
    for _ in 0..4 {
        stores.push(open_warm(database).await);
    }
    for round in 1..=10 {
        let taken = join_all(stores.iter().map(|store| store.take_epoch("one of them"))).await;
        let taken: Vec<Epoch> = taken.into_iter().filter_map(|taken| taken.unwrap()).collect();
        assert_eq!(taken, [Epoch(round)]);
        stores[0].release_epoch(Epoch(round)).await.unwrap();
    }
}

/// P21: only the store's clock decides when an epoch expires. The callers' clocks do not matter.
pub async fn p21_an_epoch_that_is_not_renewed_expires_by_the_stores_clock(database: &impl TestDatabase) {
    let dead = database.open().await;
    let standby = database.open().await;
    let epoch = dead.take_epoch("dead").await.unwrap().expect("nobody leads");
    database.advance(LAPSE / 2).await;
    // The response to the renewal may arrive late, so start timing before the request. `advance` moves this clock too.
    let begun = Instant::now();
    dead.renew_epoch(epoch).await.unwrap_or_else(|error| panic!("nobody else tried: {error}"));
    let mut passed = Duration::ZERO;
    let taken = loop {
        passed += database.advance(LOOK).await;
        if let Some(taken) = standby.take_epoch("standby").await.unwrap() {
            break taken;
        }
        assert!(passed < LAPSE * 10, "it never expires");
    };
    assert_eq!(taken, Epoch(2));
    let passed = passed.max(begun.elapsed());
    assert!(passed >= LAPSE, "it expired after {passed:?}");
}

/// P21: the old leader was frozen meanwhile, and continues as if nothing had happened. Every kind of write is refused.
pub async fn p21_a_stale_leader_writes_nothing(database: &impl TestDatabase) {
    let stale = open_warm(database).await;
    let active = open_warm(database).await;
    let old = stale.take_epoch("stale").await.unwrap().unwrap();
    stale.save(old, &entries(vec![heard(1, 1)])).await.unwrap();
    stale.release_epoch(old).await.unwrap();
    let new = active.take_epoch("active").await.unwrap().unwrap();
    assert_eq!(stale.epoch().await.unwrap(), new);
    let batch =
        Batch { entries: vec![heard(2, 2)], outbox: vec![message(1)], outbox_done: vec![1], ..Batch::default() };
    let refused = stale.save(old, &batch).await.unwrap_err();
    assert!(matches!(refused, StoreError::Deposed(epoch) if epoch == old), "{refused}");
    assert!(matches!(stale.renew_epoch(old).await, Err(StoreError::Deposed(_))));
    active.renew_epoch(new).await.unwrap();
    assert_eq!(active.counters().await.unwrap(), Counters { seq: 1, change: 0, outbox: 0 });
    // The old leader releases an epoch that it no longer holds. This must not affect the new leader's epoch.
    stale.release_epoch(old).await.unwrap();
    active.save(new, &batch).await.unwrap();
    assert_eq!(stale.take_epoch("stale").await.unwrap(), None);
}

/// P21: a leader's writes are refused only once a successor has taken over, not merely because time has passed.
pub async fn p21_a_stalled_leader_continues_if_nobody_took_over(database: &impl TestDatabase) {
    let store = database.open().await;
    let standby = open_warm(database).await;
    let epoch = store.take_epoch("stalled").await.unwrap().unwrap();
    database.advance(LAPSE + LOOK).await;
    store.save(epoch, &entries(vec![heard(1, 1)])).await.unwrap();
    // That batch has renewed the epoch.
    assert_eq!(standby.take_epoch("standby").await.unwrap(), None);
}
