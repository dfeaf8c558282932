//! What a new leader reads.

use longshore_core::journal::Entry;
use longshore_protocol::RunId;
use longshore_protocol::output::Offsets;
use longshore_storage::store::Store;
use longshore_storage::store::batch::{Batch, OutboxRow};
use longshore_storage::store::recover::Counters;

use super::TestDatabase;
use super::rows::{
    claim, entries, heard, log_end, log_row, lost, message, new_log, outbox, run_row, settled, step_row,
};

/// P3: the messages that are left are published in the order of the decisions.
pub async fn p3_the_outbox_is_returned_in_order_and_unchanged(database: &impl TestDatabase) {
    let rows: Vec<OutboxRow> = (1..=5).map(message).collect();
    let store = database.open().await;
    let epoch = store.take_epoch("t").await.unwrap().unwrap();
    store.save(epoch, &outbox(rows.clone())).await.unwrap();
    store.save(epoch, &Batch { outbox_done: vec![2], ..Batch::default() }).await.unwrap();
    store.close().await;
    let store = database.open().await;
    let left = store.outbox_after(0, 3).await.unwrap();
    assert_eq!(left, [rows[0].clone(), rows[2].clone(), rows[3].clone()]);
    assert_eq!(store.outbox_after(4, 3).await.unwrap(), rows[4..]);
    assert_eq!(store.outbox_rows().await.unwrap(), 4);
}

/// A new leader must not reuse a sequence number, whichever table holds the highest one.
pub async fn a_new_writer_continues_the_old_ones_numbers(database: &impl TestDatabase) {
    let store = database.open().await;
    assert_eq!(store.counters().await.unwrap(), Counters { seq: 0, change: 0, outbox: 0 });
    let epoch = store.take_epoch("t").await.unwrap().unwrap();
    let run = RunId::new();
    let waiting = longshore_core::view::StepPhase::Waiting;
    let claim = claim(run);
    let at = async |batch: Batch| {
        store.save(epoch, &batch).await.unwrap();
        store.counters().await.unwrap()
    };
    let counters = |seq, change, outbox| Counters { seq, change, outbox };
    assert_eq!(at(entries(vec![heard(7, 1)])).await, counters(7, 0, 0));
    assert_eq!(at(outbox(vec![message(3), message(9)])).await, counters(7, 0, 9));
    assert_eq!(at(Batch { runs: vec![run_row(4, run, false)], ..Batch::default() }).await, counters(7, 4, 9));
    assert_eq!(at(Batch { steps: vec![step_row(5, run, 0, waiting)], ..Batch::default() }).await, counters(7, 5, 9));
    let logs = Batch {
        logs: vec![new_log(&claim)],
        log_rows: vec![log_row(6, &claim, 1, 0, "x\n")],
        log_ends: vec![log_end(&claim, 2, 1, false)],
        ..Batch::default()
    };
    assert_eq!(at(logs).await, counters(7, 6, 9));
    // Ids of published outbox rows may be used again.
    assert_eq!(at(Batch { outbox_done: vec![9], ..Batch::default() }).await, counters(7, 6, 3));
}

/// Nobody needs the past of a finished run, so a new leader does not read it.
pub async fn only_open_runs_are_replayed(database: &impl TestDatabase) {
    let store = database.open().await;
    let epoch = store.take_epoch("t").await.unwrap().unwrap();
    let open = RunId::new();
    let done = RunId::new();
    let batch = Batch {
        entries: vec![settled(1, done), settled(2, open), lost(3)],
        runs: vec![run_row(1, open, false), run_row(2, done, true)],
        ..Batch::default()
    };
    store.save(epoch, &batch).await.unwrap();
    let replayed = replayed(&*store).await;
    assert!(
        matches!(&replayed[..], [(2, Entry::RunSettled { run, .. }), (3, Entry::LeaseEnded { .. })] if *run == open)
    );
    assert_eq!(store.entries_of(done).await.unwrap().len(), 1);
    let known = async |run| store.known_runs(&[run, RunId::new()]).await.unwrap() == [run].into();
    assert_eq!((known(open).await, known(done).await, known(RunId::new()).await), (true, true, false));
}

/// Tests rule P9 of `docs/internals/protocol.md`.
pub async fn p9_only_the_newest_heard_entry_of_a_worker_is_kept(database: &impl TestDatabase) {
    let store = database.open().await;
    let epoch = store.take_epoch("t").await.unwrap().unwrap();
    store.save(epoch, &entries(vec![heard(1, 1), heard(2, 2), lost(3), heard(4, 3)])).await.unwrap();
    let replayed = replayed(&*store).await;
    assert_eq!(replayed.len(), 2);
    assert!(matches!(replayed[0], (3, Entry::LeaseEnded { .. })));
    assert!(matches!(replayed[1], (4, Entry::EventsProcessed { number: 3, .. })));
    let kept = store.journal_of_workers().await.unwrap();
    assert_eq!(kept.iter().map(|row| row.seq).collect::<Vec<_>>(), [3, 4], "every batch has a `heard` entry");
}

/// P14: closed logs and those of finished runs are not returned.
pub async fn p14_open_logs_are_returned_with_their_stored_length(database: &impl TestDatabase) {
    let store = database.open().await;
    let epoch = store.take_epoch("t").await.unwrap().unwrap();
    let open = RunId::new();
    let done = RunId::new();
    let silent = claim(open);
    let half = claim(open);
    let closed = claim(open);
    let over = claim(done);
    let batch = Batch {
        runs: vec![run_row(1, open, false), run_row(2, done, true)],
        logs: [&silent, &half, &closed, &over].map(new_log).into(),
        log_rows: vec![log_row(3, &half, 1, 0, "one\ntwo\n"), log_row(4, &half, 3, 8, "three\n")],
        log_ends: vec![log_end(&half, 14, 3, false), log_end(&closed, 0, 0, true)],
        ..Batch::default()
    };
    store.save(epoch, &batch).await.unwrap();
    let mut logs = store.open_logs().await.unwrap();
    logs.sort_by_key(|log| log.lines);
    let [first, second] = &logs[..] else { panic!("{logs:?}") };
    assert_eq!((&first.claim, first.stored, first.lines), (&silent, Offsets::default(), 0));
    assert_eq!((&second.claim, second.stored.stdout, second.lines), (&half, 14, 3));
}

async fn replayed(store: &dyn Store) -> Vec<(u64, Entry)> {
    store.entries_to_replay().await.unwrap().into_iter().map(|row| (row.at_ms, row.entry)).collect()
}
