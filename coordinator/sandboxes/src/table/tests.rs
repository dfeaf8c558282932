use longshore_documents::sandboxes::SandboxState;

use super::*;
use crate::fixtures::{ended, load, planner, record, stopped};

#[tokio::test]
async fn a_leader_inherits_the_live_sandboxes_of_earlier_requests_until_it_forgets_them() {
    let (sandboxes, _dir) = planner().await;
    let asked = |id: &str, state| Record { id: id.to_owned(), request_id: Some(format!("for {id}")), ..record(state) };
    load(&sandboxes.table, vec![asked("a", stopped(0)), asked("b", ended(0)), asked("c", stopped(0))]).await;
    let inherited = || ["for a", "for b", "for c"].map(|id| sandboxes.inherited(id).map(|it| it.record().id.clone()));
    assert_eq!(inherited(), [Some("a".to_owned()), None, Some("c".to_owned())]);
    sandboxes.table.forget("a");
    assert_eq!(inherited(), [None, None, Some("c".to_owned())]);
    sandboxes.table.unload();
    assert!(sandboxes.table.all().is_empty() && sandboxes.table.term().is_none());
}

#[tokio::test]
async fn a_sandbox_is_filed_under_its_worker_for_as_long_as_it_has_a_container_there() {
    let table = Table::default();
    let named = |id: &str, state| Record { id: id.to_owned(), ..record(state) };
    load(&table, vec![named("a", stopped(0)), named("b", ended(0)), named("c", stopped(0))]).await;
    let worker = "old".parse().unwrap();
    let on = |worker| -> Vec<String> { table.on_worker(worker).iter().map(|it| it.record().id.clone()).collect() };
    assert_eq!(on(&worker), ["a", "c"]);
    assert!(table.on_worker(&"other".parse().unwrap()).is_empty());
    table.index(Some(&worker), &named("a", ended(0)));
    assert_eq!(on(&worker), ["c"]);
}

#[tokio::test(start_paused = true)]
async fn a_record_follows_a_jump_of_the_wall_clock() {
    let sandbox = load(&Table::default(), vec![record(stopped(1_000_000))]).await.remove(0);
    assert!(!sandbox.has_clock_jumped());
    // To the wall clock, which stays behind, this is a jump back.
    tokio::time::advance(Duration::from_mins(10)).await;
    assert!(sandbox.has_clock_jumped());
    let SandboxState::Stopped { paused_at_ms, .. } = sandbox.record().state else { panic!() };
    assert!((399_000..430_000).contains(&paused_at_ms), "{paused_at_ms}");
}

#[tokio::test]
async fn without_a_driver_nobody_answers_from_the_table() {
    let (sandboxes, _dir) = planner().await;
    load(&sandboxes.table, vec![record(stopped(0))]).await;
    assert!(matches!(sandboxes.find("0a1b").await, Err(SandboxError::Service(ServiceError::NotLeading))));
}
