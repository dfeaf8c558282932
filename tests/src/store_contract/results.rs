//! What the API reads about rows.

use longshore_core::view::{RowView, StepPhase};
use longshore_protocol::RunId;
use longshore_storage::store::batch::{Batch, NewLog, ResultRow};
use longshore_storage::store::log_rows::{Selection, StoredContent};
use longshore_storage::store::results::{ResultQuery, RowCursor, RowState, Rows};
use serde_json::json;

use super::TestDatabase;
use super::rows::{claim, log_row, run_row, step_row};

fn result(run: RunId, step: &str, number: u64, repeat: u32, key: &str, end: Option<(&str, u64)>) -> ResultRow {
    let mut view = step_row(1, run, 0, StepPhase::Settled).view;
    view.attempts.extend(end.map(|(_, exec_ms)| {
        let phases = json!({ "prepare_ms": 0, "exec_ms": exec_ms, "snapshot_ms": 0 });
        let attempt =
            json!({ "attempt": 1, "dispatched_at_ms": 0, "started_at_ms": 0, "phases": phases, "log_closed": true });
        serde_json::from_value(attempt).unwrap()
    }));
    let view = json!({
        "of": step, "number": number, "repeat": repeat, "key": key, "offset": 0, "fields": {},
        "verdict": end.map(|(verdict, _)| verdict), "earlier_attempts": 0, "flaky": false, "infra_hosts": [], "view": view,
    });
    ResultRow { run, view: serde_json::from_value(view).unwrap(), journal: None, keeps: false }
}

/// Reads every sort order, ascending and descending, in pages of two rows.
pub async fn results_are_read_page_by_page_in_every_order(database: &impl TestDatabase) {
    let store = database.open().await;
    let epoch = store.take_epoch("t").await.unwrap().unwrap();
    let run = RunId::new();
    let step = "solve".into();
    let results = vec![
        result(run, "solve", 1, 1, "b", Some(("passed", 30))),
        result(run, "solve", 1, 2, "b", Some(("failed", 10))),
        result(run, "solve", 2, 1, "B", Some(("failed", 30))),
        result(run, "solve", 3, 1, "bé", None),
        result(run, "solve", 4, 1, "c", Some(("infra", 0))),
        result(run, "solve", 10, 1, "a%", Some(("failed", 9))),
        result(run, "other", 5, 1, "b", Some(("failed", 1))),
        result(RunId::new(), "solve", 6, 1, "b", Some(("failed", 1))),
    ];
    store.save(epoch, &Batch { runs: vec![run_row(1, run, false)], results, ..Batch::default() }).await.unwrap();
    for (rows, expected) in [
        (Rows::ByNumber(None), "1.1 1.2 2.1 3.1 4.1 10.1"),
        (Rows::ByNumber(Some(RowState::Failed)), "1.2 2.1 10.1"),
        (Rows::ByNumber(Some(RowState::Open)), "3.1"),
        (Rows::ByDuration(None), "3.1 4.1 10.1 1.2 1.1 2.1"),
        (Rows::ByDuration(Some(RowState::Failed)), "10.1 1.2 2.1"),
        (Rows::ByKey(""), "2.1 10.1 1.1 1.2 3.1 4.1"),
        (Rows::ByKey("b"), "1.1 1.2 3.1"),
        (Rows::ByKey("\0"), ""),
        (Rows::WithKeys(&["c", "b", "\0"], None), "1.1 1.2 4.1"),
        (Rows::WithKeys(&["c", "b"], Some(2)), "1.2"),
        (Rows::WithKeys(&[], None), ""),
    ] {
        for descending in [false, true] {
            let mut found: Vec<RowView> = Vec::new();
            for _ in 0..4 {
                let after: Option<RowCursor> =
                    found.last().map(|last| RowCursor::at(last).to_string().parse().unwrap());
                let query = ResultQuery { step: &step, rows, descending, after: after.as_ref(), limit: 2 };
                let page = store.results(run, query).await.unwrap();
                assert!(page.len() <= 2);
                found.extend(page);
            }
            if descending {
                found.reverse();
            }
            let ids: Vec<_> = found.iter().map(|row| format!("{}.{}", row.id.number, row.id.repeat)).collect();
            assert_eq!(ids.join(" "), expected, "{rows:?}, descending: {descending}");
        }
    }
}

/// An ordinary step's name may look like the name of a data row.
pub async fn the_logs_of_a_run_lack_those_of_its_rows(database: &impl TestDatabase) {
    let store = database.open().await;
    let epoch = store.take_epoch("t").await.unwrap().unwrap();
    let run = RunId::new();
    let mut batch = Batch { runs: vec![run_row(1, run, false)], ..Batch::default() };
    batch.steps.push(step_row(2, run, 0, StepPhase::Running));
    batch.steps[0].view.step = "fix #12".into();
    for (change, name) in
        (3..).zip(["solve#1", "fix #12", "solve#2.3~1", "fix #12~1", "t[in=c#]", "s[a=b]#7", "solve#4"])
    {
        let claim = claim(run);
        batch.log_rows.push(log_row(change, &claim, 1, 0, "a\n"));
        batch.logs.push(NewLog { claim, step: name.into() });
    }
    store.save(epoch, &batch).await.unwrap();
    let of_run = Selection { run, execution: None, attempt: None };
    let of_row = Selection { execution: Some(batch.logs[6].claim.execution), ..of_run.clone() };
    for (of, expected) in [(&of_run, &[(4, false), (6, false), (7, false), (9, true)][..]), (&of_row, &[(9, false)])] {
        let rows = store.log_rows(of, 0, 4).await.unwrap();
        let found: Vec<_> =
            rows.iter().map(|row| (row.change, matches!(row.content, StoredContent::LeftOut))).collect();
        assert_eq!(found, expected);
    }
    let newest = store.rows_before(&of_run, u64::MAX, 2).await.unwrap();
    assert_eq!(newest.iter().map(|place| place.change).collect::<Vec<_>>(), [7, 6]);
}
