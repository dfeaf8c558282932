//! Containers that are started in advance.

use longshore_memory_fleet::{Builder, Fleet, eventually};
use longshore_protocol::RunId;
use longshore_supervisor::calls::{Call, Cause, FileAction};
use serde_json::{Value, json};

use crate::support::{audited, builder, failed, is_live, open_runs, plain, run_of, set_policy, until_open_runs};

fn with_spares(count: u32) -> Builder {
    builder().sandboxes_with(move |config| config.spares = count)
}

/// Asks for two sandboxes, and returns the run of the spare that follows them.
async fn warm_up(fleet: &Fleet, wanted: &Value) -> RunId {
    let mut taken = Vec::new();
    for count in 1..=2 {
        taken.push(run_of(fleet, &fleet.e2b().create(wanted).await).await);
        assert!(count == 2 || open_runs(fleet).await.len() == 1, "one request starts no spare");
    }
    let spare = async || open_runs(fleet).await.iter().map(|it| it.run).find(|run| !taken.contains(run));
    let spare = eventually("a spare is submitted", spare).await;
    let has_started = async || fleet.run(spare).await.steps[0].attempts.first()?.started_at_ms;
    eventually("the spare has started", has_started).await;
    spare
}

#[tokio::test]
async fn the_third_sandbox_of_a_template_is_a_spare_and_enters_the_audit_log_when_it_is_taken() {
    let fleet = with_spares(1).start().await;
    let spare = warm_up(&fleet, &json!({})).await;
    assert!(audited(&fleet, spare).await.is_empty());
    assert_ne!(run_of(&fleet, &fleet.e2b().create(&json!({ "memoryMB": 64 })).await).await, spare);
    assert_ne!(run_of(&fleet, &fleet.e2b_as("other").create(&json!({})).await).await, spare);

    let third = fleet.e2b().create(&json!({ "envVars": { "A": "a" } })).await;
    assert_eq!(run_of(&fleet, &third).await, spare);
    assert_eq!(third.run("echo $A").await, "a\n");
    assert_eq!(audited(&fleet, spare).await, ["submit"]);
    until_open_runs(&fleet, 6).await;
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_stock_is_refilled_only_to_its_size() {
    let fleet = with_spares(2).start().await;
    plain(&fleet).await;
    for sandboxes in 2..=4 {
        plain(&fleet).await;
        until_open_runs(&fleet, sandboxes + 2).await;
    }
    // Submissions are handled in order, so a surplus spare would exist once this sandbox does.
    fleet.e2b_as("other").create(&json!({})).await;
    assert_eq!(fleet.runs("sandboxes=true").await.len(), 7);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_tenant_with_limits_and_a_sandbox_with_equipment_get_no_spares() {
    for (limit, wanted) in
        [("runs=9", json!({})), ("steps=9", json!({})), ("bytes=1GiB", json!({ "longshore": { "grows": true } }))]
    {
        let fleet = with_spares(1).coordinator(move |config, _| config.limits.add(limit).unwrap()).start().await;
        for _ in 0..3 {
            fleet.e2b().create(&wanted).await;
        }
        fleet.e2b_as("other").create(&json!({})).await;
        assert_eq!(fleet.runs("sandboxes=true").await.len(), 4, "{limit}");
        fleet.check_and_stop().await;
    }
}

#[tokio::test]
async fn an_unusable_spare_is_replaced_by_a_new_container() {
    let is_stat = |call: &Call| matches!(call, Call::File(_, FileAction::Stat));
    for is_meant in [is_live, is_stat] {
        let fleet = with_spares(1).start().await;
        let spare = warm_up(&fleet, &json!({})).await;
        fleet.engine(0).reply_next(is_meant, failed(Cause::NotFound));
        assert_ne!(run_of(&fleet, &plain(&fleet).await).await, spare);
        fleet.settled(spare).await;
        fleet.check_and_stop().await;
    }
}

#[tokio::test]
async fn a_spare_does_not_escape_a_newer_policy() {
    let fleet = with_spares(1).start().await;
    warm_up(&fleet, &json!({})).await;
    set_policy(&fleet, "{networks: []}").await;
    fleet.e2b().post("/sandboxes", &json!({})).await.assert_error(403, "network");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn the_next_leader_cancels_the_spares_of_the_last() {
    let mut fleet = with_spares(1).start().await;
    let spare = warm_up(&fleet, &json!({})).await;
    let pipeline = fleet.submit("name: p\nsteps: [{name: a, image: i, run: await go}]").await;
    fleet.restart_coordinator().await;
    fleet.settled(spare).await;
    assert_eq!(open_runs(&fleet).await.len(), 2);
    assert!(!fleet.run(pipeline).await.summary.cancelling);
    fleet.engine(0).raise("go");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn deleting_a_template_cancels_its_spares_and_no_others() {
    let fleet = with_spares(1).start().await;
    let original = fleet.e2b().create(&json!({ "memoryMB": 64 })).await;
    for name in ["used", "unused"] {
        original.post("snapshots", &json!({ "name": name })).await.ok();
    }
    original.kill().await.ok();
    until_open_runs(&fleet, 0).await;
    let spare = warm_up(&fleet, &json!({ "templateID": "used" })).await;
    fleet.e2b().delete("/templates/unused").await.ok();
    assert_eq!(fleet.run(spare).await.summary.outcome, None);
    fleet.e2b().delete("/templates/used").await.ok();
    fleet.settled(spare).await;
    fleet.check_and_stop().await;
}
