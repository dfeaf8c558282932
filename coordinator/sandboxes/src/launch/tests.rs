use longshore_protocol::features::Service;

use super::*;
use crate::fixtures::{MEMORY_BYTES, launch, planner};

fn reserved_bytes(step: &PlannedStep) -> u64 {
    step.spec.features.sandbox.as_ref().unwrap().reserved_bytes
}

#[tokio::test]
async fn a_clients_sandbox_waits_briefly_and_reserves_its_share_of_all_containers_memory() {
    let (sandboxes, _dir) = planner().await;
    let mut launch = launch(&"t".repeat(70));
    let resources = Resources { memory_bytes: Some(200 << 20), ..Resources::default() };
    let with_sudo = Shape { sudo: true, ..Shape::default() };
    launch.container.equipment.services =
        vec![Service { resources, shape: with_sudo, ..Service::default() }, Service::default()];
    let pipeline = sandboxes.pipeline_of(&launch, &Policy::default()).unwrap();
    assert_eq!((pipeline.name.as_str(), pipeline.labels[SANDBOX_LABEL].len()), ("sandbox", 60));
    let step = &pipeline.steps[0];
    assert_eq!((step.priority, step.queue_timeout_ms), (0, Some(45_000)));
    assert_eq!((step.spec.resources.memory_bytes, reserved_bytes(step)), (Some(MEMORY_BYTES), 400 << 20));
    let features = &step.spec.features;
    assert_eq!(
        [features.shape.sudo, features.services[0].shape.sudo, features.services[1].shape.sudo],
        [true, true, false]
    );
}

#[tokio::test]
async fn an_internal_helper_goes_first_waits_long_and_reserves_nothing() {
    let (sandboxes, _dir) = planner().await;
    let mut launch = launch("t");
    let labels = [("job".to_owned(), "1".to_owned())].into();
    let pool = Some("runners".parse().unwrap());
    *launch.container.equipment =
        Equipment { labels, pool, is_helper: true, grows: true, forbids_sudo: true, ..Equipment::default() };
    let pipeline = sandboxes.pipeline_of(&launch, &Policy::default()).unwrap();
    assert_eq!((pipeline.name.as_str(), pipeline.labels["job"].as_str()), ("runner", "1"));
    let step = &pipeline.steps[0];
    assert_eq!((step.priority, step.queue_timeout_ms), (1, Some(TIMEOUT_MS_MAX)));
    assert_eq!((step.spec.resources.memory_bytes, reserved_bytes(step)), (None, 0));
    assert_eq!((step.spec.pool.as_str(), step.spec.features.shape.sudo), ("runners", false));
}

#[test]
fn a_sandbox_that_did_not_start_blames_the_queue_the_request_or_the_fleet() {
    let error = |outcome| not_started(&outcome, RunId::new(), "t");
    let infra = |stage| Outcome::Infra { stage, reason: "why".to_owned(), cause: None };
    assert!(matches!(error(infra(InfraStage::Queue)), SandboxError::NoRoom(reason) if reason == "why"));
    assert!(matches!(error(infra(InfraStage::Exec)), SandboxError::NotStarted(_)));
    assert!(matches!(error(Outcome::Error { reason: "why".to_owned() }), SandboxError::Invalid(_)));
}

#[test]
fn a_sandbox_that_broke_a_limit_has_failed_with_that_reason() {
    assert_eq!(ending_of(&Outcome::Error { reason: "why".to_owned() }), Ending::Failed("why".to_owned()));
    assert_eq!(ending_of(&Outcome::TimedOut), Ending::TimedOut);
}
