//! What the API reads about runs.

use longshore_core::view::{RunOutcome, StepPhase};
use longshore_protocol::RunId;
use longshore_storage::store::batch::{Batch, RunRow};
use longshore_storage::store::runs::{Changed, Cursor, RunFilter, RunPhase, Submitted};
use longshore_wire::repositories::labels::RUNNER;
use longshore_wire::runs::SANDBOX_LABEL;

use super::TestDatabase;
use super::rows::{run_row, step_row, summary};

/// Covers the list for one tenant and the list for all tenants.
pub async fn runs_are_listed_newest_first_page_by_page(database: &impl TestDatabase) {
    let store = database.open().await;
    let epoch = store.take_epoch("t").await.unwrap().unwrap();
    // Two runs have the same submission time, so their ids decide the order.
    let row = |change: u64| RunRow {
        change,
        summary: summary(RunId::new(), change / 2),
        pipeline_hash: "h".to_owned(),
        done: false,
    };
    let runs: Vec<RunRow> = (1..=5).map(row).collect();
    let ids: Vec<RunId> = runs.iter().rev().map(|row| row.summary.run).collect();
    store.save(epoch, &Batch { runs, ..Batch::default() }).await.unwrap();
    let of_tenant = async |tenant: &str| {
        store.list_runs(&RunFilter { tenant: Some(tenant.to_owned()), ..RunFilter::default() }, 10).await.unwrap().len()
    };
    assert_eq!((of_tenant("default").await, of_tenant("other").await), (5, 0));
    let list = async |before, limit| -> Vec<RunId> {
        store
            .list_runs(&RunFilter { before, ..RunFilter::default() }, limit)
            .await
            .unwrap()
            .into_iter()
            .map(|run| run.run)
            .collect()
    };
    assert_eq!(list(None, 10).await, ids);
    assert_eq!(list(None, 2).await, ids[..2]);
    assert_eq!(list(Some(Cursor { submitted_at_ms: 2, run: ids[1] }), 10).await, ids[2..]);
}

/// The sandbox of an Actions job counts as an ordinary run.
pub async fn sandboxes_are_listed_apart_from_other_runs(database: &impl TestDatabase) {
    let store = database.open().await;
    let epoch = store.take_epoch("t").await.unwrap().unwrap();
    let [plain, sandbox, job] = [&[][..], &[SANDBOX_LABEL], &[SANDBOX_LABEL, RUNNER]].map(|keys| {
        let mut row = run_row(1, RunId::new(), false);
        row.summary.labels = keys.iter().map(|key| ((*key).to_owned(), "x".to_owned())).collect();
        row
    });
    let expected = [(true, vec![sandbox.summary.run]), (false, vec![job.summary.run, plain.summary.run])];
    store.save(epoch, &Batch { runs: vec![plain, sandbox, job], ..Batch::default() }).await.unwrap();
    for (wanted, expected) in expected {
        let found = store.list_runs(&RunFilter { sandboxes: Some(wanted), ..RunFilter::default() }, 10).await.unwrap();
        assert_eq!(found.iter().map(|run| run.run).collect::<Vec<_>>(), expected);
    }
}

/// A run is found by the state in its most recently saved row.
pub async fn runs_are_found_by_name_state_and_label(database: &impl TestDatabase) {
    let store = database.open().await;
    let epoch = store.take_epoch("t").await.unwrap().unwrap();
    let plain = RunId::new();
    let special = RunId::new();
    let row = |change, outcome| {
        let mut row = run_row(change, special, false);
        "nächtlich".clone_into(&mut row.summary.name);
        row.summary.outcome = outcome;
        row.summary.labels = [("branch".to_owned(), "a=b".to_owned())].into();
        row
    };
    for runs in [vec![run_row(1, plain, false), row(2, None)], vec![row(3, Some(RunOutcome::TimedOut))]] {
        store.save(epoch, &Batch { runs, ..Batch::default() }).await.unwrap();
    }
    let text = |text: &str| Some(text.to_owned());
    for (name, state, label, expected) in [
        (text("nächtlich"), None, None, vec![special]),
        (None, Some(RunPhase::Open), None, vec![plain]),
        (None, Some(RunPhase::TimedOut), text("branch=a=b"), vec![special]),
        (None, None, text("branch=a"), vec![]),
        (text("\0"), None, None, vec![]),
    ] {
        let filter = RunFilter { name, state, labels: Vec::from_iter(label), ..RunFilter::default() };
        let found: Vec<RunId> = store.list_runs(&filter, 10).await.unwrap().iter().map(|run| run.run).collect();
        assert_eq!(found, expected, "{filter:?}");
    }
    for (key, count) in [("branch", 1), ("bran", 2)] {
        let found = store.list_runs(&RunFilter { without: Some(key), ..RunFilter::default() }, 10).await.unwrap();
        assert!(found.len() == count && found.iter().any(|run| run.run == plain), "{key}");
    }
    let id = special.to_string();
    for (part, finds) in
        [("äCHT", true), ("A=", true), (&id[24..], true), ("branch", false), ("n_cht", false), ("%", false)]
    {
        let found = store.list_runs(&RunFilter { search: text(part), ..RunFilter::default() }, 10).await.unwrap();
        assert_eq!(
            found.iter().map(|run| run.run).collect::<Vec<_>>(),
            Vec::from_iter(finds.then_some(special)),
            "{part}"
        );
    }
}

/// A client that follows a run continues after the last change that it has seen, and learns when no more can come.
pub async fn a_run_is_returned_with_its_steps_and_later_changes(database: &impl TestDatabase) {
    let store = database.open().await;
    let epoch = store.take_epoch("t").await.unwrap().unwrap();
    let run = RunId::new();
    assert!(store.run(run).await.unwrap().is_none());
    assert_eq!(store.changes_after(run, 0).await.unwrap().0.len(), 0);
    let batch = Batch {
        runs: vec![run_row(3, run, false)],
        steps: vec![step_row(1, run, 0, StepPhase::Waiting), step_row(2, run, 1, StepPhase::Waiting)],
        ..Batch::default()
    };
    store.save(epoch, &batch).await.unwrap();
    let found = store.run(run).await.unwrap().unwrap();
    let names: Vec<&str> = found.view.steps.iter().map(|step| step.step.as_str()).collect();
    assert_eq!((names, found.change, found.done), (vec!["s0", "s1"], 3, false));
    let batch = Batch {
        runs: vec![run_row(5, run, true)],
        steps: vec![step_row(4, run, 0, StepPhase::Settled)],
        ..Batch::default()
    };
    store.save(epoch, &batch).await.unwrap();
    let (changes, done) = store.changes_after(run, found.change).await.unwrap();
    assert!(done);
    assert!(
        matches!(&changes[..], [(4, Changed::Step(step)), (5, Changed::Run(_))] if step.phase == StepPhase::Settled),
        "{changes:?}"
    );
    let step = store.step(run, &"s0".into()).await.unwrap().unwrap();
    assert_eq!(step.phase, StepPhase::Settled);
    assert!(store.step(run, &"s9".into()).await.unwrap().is_none());
    assert_eq!(store.summary(run).await.unwrap().map(|(_, done)| done), Some(true));
    assert_eq!(store.summary(RunId::new()).await.unwrap(), None);
}

/// The submitted pipeline stays known, however the run changes later.
pub async fn a_repeated_submit_is_recognized(database: &impl TestDatabase) {
    let store = database.open().await;
    let epoch = store.take_epoch("t").await.unwrap().unwrap();
    let run = RunId::new();
    assert_eq!(store.submitted(run).await.unwrap(), None);
    for change in 1..=2 {
        let pipeline_hash = if change == 1 { "h" } else { "" }.to_owned();
        let row = RunRow { pipeline_hash, ..run_row(change, run, false) };
        store.save(epoch, &Batch { runs: vec![row], ..Batch::default() }).await.unwrap();
        let submitted = Submitted { pipeline_hash: "h".to_owned(), tenant: "default".to_owned() };
        assert_eq!(store.submitted(run).await.unwrap(), Some(submitted));
    }
    store.leader().await.unwrap();
}
