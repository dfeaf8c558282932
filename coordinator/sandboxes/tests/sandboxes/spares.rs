//! Containers that workers start in advance.

use longshore_engine::ContainerName;
use longshore_memory_fleet::{Fleet, Sandbox, until};
use serde_json::json;

use crate::support::{MIB, builder, containers, plain, run_of, until_containers};

async fn with_spares(count: u32) -> Fleet {
    builder().sandboxes_with(move |config| config.spares = count).start().await
}

async fn container_of(fleet: &Fleet, sandbox: &Sandbox) -> ContainerName {
    let run = fleet.run(run_of(fleet, sandbox).await).await;
    ContainerName::parse(run.steps[0].attempts[0].container.as_ref().unwrap()).unwrap()
}

/// Waits until the Engine has so many containers beside those of the sandboxes, and returns them.
async fn spares(fleet: &Fleet, sandboxes: &[&Sandbox], count: usize) -> Vec<ContainerName> {
    until_containers(fleet, sandboxes.len() + count).await;
    let mut all = containers(fleet).await;
    for sandbox in sandboxes {
        let own = container_of(fleet, sandbox).await;
        all.retain(|name| *name != own);
    }
    all
}

#[tokio::test]
async fn a_spare_serves_a_new_template_of_its_image_with_that_templates_files_and_limits() {
    let fleet = with_spares(1).await;
    let first = plain(&fleet).await;
    first.run("echo kept > /tmp/f").await;
    first.post("snapshots", &json!({ "name": "saved" })).await.ok();
    let waiting = spares(&fleet, &[&first], 1).await;

    let second = fleet.e2b().create(&json!({ "templateID": "saved", "memoryMB": 64, "envVars": { "A": "a" } })).await;
    assert_eq!([container_of(&fleet, &second).await], *waiting);
    assert_eq!(second.run("echo $A; cat /tmp/f").await, "a\nkept\n");
    assert_eq!(fleet.engine(0).limits(&waiting[0]).unwrap().memory_bytes, Some(64 * MIB));

    let waiting = spares(&fleet, &[&first, &second], 1).await;
    let third = plain(&fleet).await;
    assert_eq!([container_of(&fleet, &third).await], *waiting);
    assert_eq!(third.run("cat /tmp/f || echo missing").await, "missing\n");
    assert_eq!(fleet.runs("sandboxes=true").await.len(), 3, "a spare is no run");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_stock_grows_with_its_use_and_no_container_serves_twice() {
    let fleet = with_spares(3).await;
    let mut used = Vec::new();
    for stock in [1, 2, 3, 3] {
        let sandbox = plain(&fleet).await;
        used.push(container_of(&fleet, &sandbox).await);
        sandbox.kill().await.ok();
        let is_stock = |all: Vec<_>| all.len() == stock && all.iter().all(|name| !used.contains(name));
        until(&format!("there are {stock} unused containers"), async || is_stock(containers(&fleet).await)).await;
    }
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn forks_take_spares() {
    let fleet = with_spares(2).await;
    let first = plain(&fleet).await;
    spares(&fleet, &[&first], 1).await;
    let second = plain(&fleet).await;
    let mut waiting = spares(&fleet, &[&first, &second], 2).await;
    second.post("fork", &json!({ "count": 2 })).await.ok();
    for run in fleet.runs("sandboxes=true").await {
        let container = fleet.run(run.run).await.steps[0].attempts[0].container.clone().unwrap();
        waiting.retain(|name| name.as_str() != container);
    }
    assert_eq!(waiting, []);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn another_image_another_tenant_and_equipment_get_new_containers() {
    let fleet = with_spares(1).await;
    let first = plain(&fleet).await;
    let waiting = spares(&fleet, &[&first], 1).await;
    for sandbox in [
        fleet.e2b().create(&json!({ "templateID": "other/image:1" })).await,
        fleet.e2b_as("other").create(&json!({})).await,
        fleet.e2b().create(&json!({ "longshore": { "grows": true } })).await,
    ] {
        assert_ne!(container_of(&fleet, &sandbox).await, waiting[0]);
    }
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_spare_that_has_died_costs_no_attempt() {
    let fleet = with_spares(1).await;
    let first = plain(&fleet).await;
    let waiting = spares(&fleet, &[&first], 1).await;
    fleet.engine(0).kill(&waiting[0]);
    let second = plain(&fleet).await;
    assert_ne!(container_of(&fleet, &second).await, waiting[0]);
    assert!(!containers(&fleet).await.contains(&waiting[0]));
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_drained_worker_gives_up_its_spares() {
    let fleet = with_spares(1).await;
    let first = plain(&fleet).await;
    let waiting = spares(&fleet, &[&first], 1).await;
    fleet.post(&format!("/v1/workers/{}/drain", waiting[0].owner()), &json!({})).await.ok();
    spares(&fleet, &[&first], 0).await;
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_sandbox_in_a_spare_survives_a_restart_of_its_worker() {
    let mut fleet = with_spares(1).await;
    let first = plain(&fleet).await;
    spares(&fleet, &[&first], 1).await;
    let second = plain(&fleet).await;
    second.run("echo kept > /tmp/f").await;
    spares(&fleet, &[&first, &second], 1).await;
    fleet.restart_worker(0).await;
    assert_eq!(second.run("cat /tmp/f").await, "kept\n");
    spares(&fleet, &[&first, &second], 0).await;
    fleet.check_and_stop().await;
}
