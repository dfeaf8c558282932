//! How a runner ends. Only the Git host says how its job has ended.

use longshore_fake_forge::{Dialect, Reply};
use longshore_memory_fleet::{eventually, until};
use longshore_protocol::process::wall_ms;
use serde_json::json;
use tokio::time::Instant;

use crate::actions::ROUTES;
use crate::world::World;

const SIGTERM: u8 = 15;

#[tokio::test]
async fn the_run_of_a_runner_has_the_outcome_of_its_job() {
    let world = World::start(Dialect::Gitea).await;
    for (conclusion, outcome) in
        [("success", "passed"), ("skipped", "passed"), ("failure", "failed"), ("cancelled", "cancelled")]
    {
        let (job, runner) = world.begin(json!({})).await;
        assert_eq!(world.finish(job, &runner, conclusion).await, outcome, "{conclusion}");
        assert_eq!(world.actions.runners().len(), 0);
    }
    world.check_and_stop().await;
}

#[tokio::test]
async fn a_job_is_described_on_the_run_of_its_runner_while_it_runs() {
    let world = World::start(Dialect::Gitea).await;
    let started_at_ms: u64 = 4_102_444_800_000;
    let fields = json!({ "html_url": "http://forge.test/job", "started_at": "2100-01-01T00:00:00Z" });
    let before_ms = wall_ms();
    let (_, runner) = world.begin(fields).await;
    world.until_busy(1).await;
    let taken = eventually("the job is described", async || world.documents("taken_job").await.pop()).await;
    let queued_at_ms = taken["job"]["queued_at_ms"].as_u64().unwrap();
    assert!((before_ms..=runner.record["wanted_at_ms"].as_u64().unwrap()).contains(&queued_at_ms));
    let expected = json!({
        "run": runner.record["run"], "workflow": "ci.yaml", "title": "A commit", "event": "push", "was_warm": false,
        "job": { "name": "build", "url": "http://forge.test/job", "queued_at_ms": queued_at_ms },
        "waited_ms": started_at_ms - queued_at_ms,
    });
    assert_eq!(taken, expected);
    let ninety_days_ms = 7_776_000_000;
    assert!((before_ms..=wall_ms()).contains(&(world.expiry_ms("taken_job").await - ninety_days_ms)));
    world.check_and_stop().await;
}

#[tokio::test]
async fn a_short_job_is_found_among_the_runs_that_were_queued_or_else_among_the_recent_ones() {
    let world = World::start(Dialect::Gitea).await;
    let job = world.queue(json!({})).await;
    let runner = world.runner().await;
    world.reason("build", "a runner is connecting").await;
    let recent = format!("GET {ROUTES}/runs");
    world.actions.assign(job, runner.id);
    assert_eq!(world.finish(job, &runner, "failure").await, "failed");
    assert_eq!(world.forge.requests(&recent).len(), 0);

    world.queue(json!({})).await;
    let runner = world.runner().await;
    let job = world.actions.queue(&json!({ "status": "completed", "conclusion": "success", "runner_id": runner.id }));
    assert_eq!(world.finish(job, &runner, "success").await, "passed");
    world.check_and_stop().await;
}

#[tokio::test]
async fn the_result_of_a_job_may_lag_behind_its_program_but_not_for_long() {
    let world = World::start(Dialect::Gitea).await;
    let (job, runner) = world.begin(json!({})).await;
    runner.program.exit(0);
    let route = format!("GET {ROUTES}/jobs/{job}");
    world.skip_until("the job is read again", async || world.forge.requests(&route).len() >= 2).await;
    assert_eq!(world.finish(job, &runner, "success").await, "passed");

    let (_, runner) = world.begin(json!({})).await;
    let began = Instant::now();
    runner.program.exit(0);
    world.skip_until("the runner is gone", async || world.is_gone(&runner).await).await;
    assert!(began.elapsed().as_secs() >= 20);
    assert_eq!(world.outcome(&runner).await, "failed");
    world.check_and_stop().await;
}

#[tokio::test]
async fn a_program_that_outlives_its_job_is_ended() {
    let world = World::start(Dialect::Gitea).await;
    let (job, runner) = world.begin(json!({})).await;
    world.until_busy(1).await;
    let began = Instant::now();
    world.actions.conclude(job, "success");
    world.hint().await;
    world.skip_until("the runner is gone", async || world.is_gone(&runner).await).await;
    assert!((20..70).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
    assert_eq!(world.outcome(&runner).await, "passed");
    assert!(!world.signals().contains(&SIGTERM));
    world.check_and_stop().await;
}

#[tokio::test]
async fn the_program_of_a_cancelled_job_is_told_and_may_clean_up() {
    let world = World::start(Dialect::Gitea).await;
    let (job, runner) = world.begin(json!({})).await;
    world.until_busy(1).await;
    world.scripts.take_log();
    world.actions.conclude(job, "cancelled");
    world.hint().await;
    until("the program is told", async || world.signals().contains(&SIGTERM)).await;
    assert_eq!(world.scripts.take_log(), ["touch /opt/longshore/cancelled"]);
    assert_eq!(world.finish(job, &runner, "cancelled").await, "cancelled");
    world.check_and_stop().await;
}

#[tokio::test]
async fn a_runner_whose_job_has_gone_to_another_runner_is_cancelled() {
    let world = World::start(Dialect::Gitea).await;
    let (job, runner) = world.begin(json!({})).await;
    world.until_busy(1).await;
    world.actions.assign(job, runner.id + 1);
    assert_eq!(world.finish(job, &runner, "success").await, "cancelled");
    world.check_and_stop().await;
}

#[tokio::test]
async fn a_removal_that_the_git_host_rejects_is_repeated() {
    let world = World::start(Dialect::Gitea).await;
    let (job, runner) = world.begin(json!({})).await;
    let removal = format!("DELETE {ROUTES}/runners/{}", runner.id);
    world.forge.answer(&removal, Reply::status(422));
    world.actions.conclude(job, "success");
    runner.program.exit(0);
    until("the removal is rejected", async || !world.forge.requests(&removal).is_empty()).await;
    world.forge.remove_route(&removal);
    world.skip_until("the runner is gone", async || world.is_gone(&runner).await).await;
    world.check_and_stop().await;
}
