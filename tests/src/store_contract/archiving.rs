//! Tests the results of rows, and that saving a result removes the row's entries from the journal (P32).

use longshore_core::journal::Verdict;
use longshore_core::view::{RowView, StepPhase};
use longshore_pipeline::RowId;
use longshore_protocol::{RunId, StepName};
use longshore_storage::store::batch::{Batch, ResultRow};
use longshore_storage::store::recover::JournalRow;
use longshore_storage::store::row_journal::RowJournal;

use super::TestDatabase;
use super::rows::{entries, run_row, settled, step_row};

fn id(number: u64) -> RowId {
    RowId { number, repeat: 1 }
}

/// A row of the step `s`.
pub fn result(run: RunId, number: u64, verdict: Option<Verdict>) -> ResultRow {
    let view = RowView {
        of: "s".into(),
        id: id(number),
        key: format!("key {number}"),
        offset: 0,
        fields: [].into(),
        verdict,
        host: None,
        earlier_attempts: 0,
        flaky: false,
        tried_again: false,
        restarted: false,
        infra_hosts: Vec::new(),
        last_line: None,
        view: step_row(0, run, 0, StepPhase::Settled).view,
    };
    ResultRow { run, view, journal: None, keeps: false }
}

/// Covers entries that were saved in earlier batches, and entries in the same batch as the result.
pub async fn p32_a_closed_row_leaves_the_journal_with_its_result(database: &impl TestDatabase) {
    let store = database.open().await;
    let epoch = store.take_epoch("t").await.unwrap().unwrap();
    let run = RunId::new();
    let step = StepName::from("s");
    let mut like_row = step_row(2, run, 0, StepPhase::Waiting);
    like_row.view.step = "fix #12".into();
    let named = like_row.view.clone();
    let opened = Batch {
        steps: vec![like_row],
        runs: vec![run_row(1, run, false)],
        results: vec![result(run, 7, None)],
        ..entries(vec![settled(1, run), settled(2, run)])
    };
    store.save(epoch, &opened).await.unwrap();
    assert_eq!(store.step(run, &"s#7".into()).await.unwrap(), Some(result(run, 7, None).view.view));
    assert_eq!(store.step(run, &"s#8".into()).await.unwrap(), None);
    assert_eq!(store.step(run, &named.step).await.unwrap(), Some(named), "a step's own name comes first");

    let own = [JournalRow { seq: 2, at_ms: 2, entry: settled(2, run).entry }];
    let journal = RowJournal::of(&own);
    let closed = ResultRow { journal: Some(journal.clone()), keeps: true, ..result(run, 7, Some(Verdict::Failed)) };
    let others = [(3, Verdict::Failed), (5, Verdict::Passed), (9, Verdict::Failed)];
    let results = others.map(|(number, verdict)| result(run, number, Some(verdict))).into_iter().chain([closed]);
    let closed = Batch {
        archived: [2, 3].into(),
        results: results.collect(),
        ..entries(vec![settled(3, run), settled(4, run)])
    };
    store.save(epoch, &closed).await.unwrap();
    assert_eq!(store.entries_to_replay().await.unwrap().iter().map(|row| row.seq).collect::<Vec<_>>(), [1, 4]);
    assert_eq!(store.result(run, &step, id(7)).await.unwrap().unwrap().journal.unwrap().rows().unwrap(), own);
    assert_eq!(store.rows_keeping(run, &step, id(0), 9).await.unwrap(), [(id(7), journal)]);
    assert_eq!(store.rows_keeping(run, &step, id(7), 9).await.unwrap(), []);

    store.save(epoch, &Batch { deleted: vec![run], ..Batch::default() }).await.unwrap();
    assert_eq!(store.result(run, &step, id(7)).await.unwrap(), None);
}
