//! A batch is one transaction, and a saved one stays (P3).

use futures_util::{FutureExt, pin_mut};
use longshore_core::view::StepPhase;
use longshore_protocol::RunId;
use longshore_storage::store::StoreError;
use longshore_storage::store::batch::Batch;
use longshore_storage::store::recover::Counters;

use super::rows::{claim, entries, heard, message, new_log, outbox, run_row, settled, step_row};
use super::{TestDatabase, open_warm};

/// Tests rule P3 of `docs/internals/protocol.md`.
pub async fn p3_a_batch_is_written_whole_or_not_at_all(database: &impl TestDatabase) {
    let store = database.open().await;
    let epoch = store.take_epoch("t").await.unwrap().unwrap();
    store.save(epoch, &outbox(vec![message(1)])).await.unwrap();
    // The journal entry is valid, but the outbox row's id is taken.
    let torn = Batch { entries: vec![heard(1, 1)], outbox: vec![message(1)], ..Batch::default() };
    assert!(matches!(store.save(epoch, &torn).await, Err(StoreError::Failed(_))));
    assert_eq!(store.counters().await.unwrap(), Counters { seq: 0, change: 0, outbox: 1 });
    // The next batch succeeds after the failure.
    store.save(epoch, &entries(vec![heard(1, 1)])).await.unwrap();
    assert_eq!(store.counters().await.unwrap(), Counters { seq: 1, change: 0, outbox: 1 });
}

/// P3: the next process finds every batch whose `save` returned, and nothing else.
pub async fn p3_a_saved_batch_survives_a_crash(database: &impl TestDatabase) {
    let store = database.open().await;
    let standby = open_warm(database).await;
    let epoch = store.take_epoch("t").await.unwrap().unwrap();
    store
        .save(epoch, &Batch { entries: vec![heard(1, 1)], outbox: vec![message(1)], ..Batch::default() })
        .await
        .unwrap();
    store.save(epoch, &Batch { entries: vec![heard(2, 2)], outbox_done: vec![1], ..Batch::default() }).await.unwrap();
    // A future that is never polled writes nothing.
    drop(store.save(epoch, &entries(vec![heard(3, 3)])));
    database.crash(store).await;
    assert_eq!(standby.take_epoch("standby").await.unwrap(), None, "a crash does not release the epoch: it expires");
    let store = database.open().await;
    assert_eq!(store.counters().await.unwrap(), Counters { seq: 2, change: 0, outbox: 0 });
    store.save(epoch, &entries(vec![heard(3, 3)])).await.unwrap();
}

/// P3: a save is atomic, at whichever await point the caller drops its future.
pub async fn p3_a_cancelled_save_writes_all_or_nothing(database: &impl TestDatabase) {
    let mut store = database.open().await;
    let mut epoch = store.take_epoch("t").await.unwrap().unwrap();
    let mut seq = 0;
    for polls in 1..=20 {
        let next = seq + 1;
        let run = RunId::new();
        let batch = Batch {
            entries: vec![settled(next, run)],
            runs: vec![run_row(next, run, false)],
            outbox: vec![message(polls)],
            ..Batch::default()
        };
        {
            let saving = store.save(epoch, &batch);
            pin_mut!(saving);
            for _ in 0..polls {
                if saving.as_mut().now_or_never().is_some() {
                    break;
                }
                tokio::task::yield_now().await;
            }
        }
        database.crash(store).await;
        store = database.open().await;
        // The batch may still arrive, but not after the next epoch is taken.
        store.release_epoch(epoch).await.unwrap();
        epoch = store.take_epoch("t").await.unwrap().expect("it was released");
        let Counters { seq: found, change, outbox } = store.counters().await.unwrap();
        assert!(found == seq || found == next, "{found} after {seq}, polled {polls} times");
        let whole = found == next;
        assert_eq!(change, found, "polled {polls} times");
        assert_eq!(store.entries_of(run).await.unwrap().len(), usize::from(whole), "polled {polls} times");
        assert_eq!(outbox == polls, whole, "polled {polls} times");
        seq = found;
    }
}

/// A run of ten thousand steps has more rows than one statement of any database can take.
pub async fn a_batch_may_have_thousands_of_rows(database: &impl TestDatabase) {
    const ROWS: u64 = 3_000;
    let store = database.open().await;
    let epoch = store.take_epoch("t").await.unwrap().unwrap();
    let run = RunId::new();
    let batch = Batch {
        entries: (1..=ROWS).map(|seq| settled(seq, run)).collect(),
        runs: vec![run_row(ROWS + 1, run, false)],
        steps: (0..ROWS).map(|n| step_row(n + 1, run, usize::try_from(n).unwrap(), StepPhase::Waiting)).collect(),
        logs: (0..ROWS).map(|_| new_log(&claim(run))).collect(),
        ..Batch::default()
    };
    store.save(epoch, &batch).await.unwrap();
    assert_eq!(store.entries_of(run).await.unwrap().len() as u64, ROWS);
    let found = store.run(run).await.unwrap().unwrap();
    assert_eq!((found.view.steps.len() as u64, found.change), (ROWS, ROWS + 1));
    assert_eq!(store.open_logs().await.unwrap().len() as u64, ROWS);
    // Saved again, a step's row is replaced.
    let steps = (0..ROWS).map(|n| step_row(ROWS + 2 + n, run, usize::try_from(n).unwrap(), StepPhase::Queued));
    store.save(epoch, &Batch { steps: steps.collect(), ..Batch::default() }).await.unwrap();
    let found = store.run(run).await.unwrap().unwrap();
    assert_eq!(found.view.steps.len() as u64, ROWS);
    assert!(found.view.steps.iter().all(|step| step.phase == StepPhase::Queued));
}

/// P1: this includes data that databases tend to reject, such as quotes, other alphabets, binary data and an empty
/// body.
pub async fn p1_bytes_and_text_are_returned_unchanged(database: &impl TestDatabase) {
    let store = database.open().await;
    let epoch = store.take_epoch("t").await.unwrap().unwrap();
    let mut odd = message(1);
    odd.body = (0..=255).collect();
    odd.to.routing_key = String::from("it's \"one\" \\ $1 ? ü 漢 🚢 \u{7f}");
    let mut empty = message(2);
    empty.body = Vec::new();
    store.save(epoch, &outbox(vec![odd.clone(), empty.clone()])).await.unwrap();
    assert_eq!(store.outbox_after(0, 9).await.unwrap(), [odd, empty]);
    let run = RunId::new();
    let mut row = run_row(1, run, false);
    row.summary.name = String::from("a name with a NUL \u{0} in it");
    store.save(epoch, &Batch { runs: vec![row], ..Batch::default() }).await.unwrap();
    let (found, _) = store.summary(run).await.unwrap().unwrap();
    assert_eq!(found.name, "a name with a NUL \u{0} in it");
}
