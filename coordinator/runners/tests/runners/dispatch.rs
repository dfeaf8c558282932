//! How many runners wait for jobs, and what the API says about the jobs that wait for runners.

use longshore_fake_forge::{Dialect, Reply};
use longshore_memory_fleet::until;
use longshore_wire::transport::E2B_API_PATH;
use serde_json::json;
use tokio::time::Instant;

use crate::actions::ROUTES;
use crate::world::World;

const SIGCONT: u8 = 18;
const SIGSTOP: u8 = 19;

#[tokio::test]
async fn each_queued_job_gets_one_runner_with_exactly_its_labels() {
    let world = World::start(Dialect::Gitea).await;
    for labels in [json!(["small"]), json!(["small"]), json!(["tall", "linux"])] {
        world.queue(json!({ "labels": labels })).await;
    }
    world.queue(json!({ "name": "odd", "labels": ["gpu"] })).await;
    let mut runners = Vec::new();
    for _ in 0..3 {
        runners.push(world.runner().await);
    }
    assert_eq!(world.reason("odd", "").await, "no label matches `runs-on: [gpu]`; the policy has [small, tall]");
    world.reason("build", "a runner is connecting to the Git host").await;
    let mut labels: Vec<_> = world.actions.runners().iter().map(|runner| runner["labels"].to_string()).collect();
    labels.sort();
    assert_eq!(labels, [r#"["linux","tall"]"#, r#"["small"]"#, r#"["small"]"#]);

    let small = runners.iter().find(|runner| runner.record["profile"]["name"] == "small").unwrap();
    world.actions.assign(1, small.id);
    world.until_busy(1).await;
    assert_eq!(world.jobs().await["queued"].as_array().unwrap().len(), 3);
    let registered = world.actions.runners().into_iter().find(|runner| runner["id"] == small.id).unwrap();
    assert_eq!(registered["name"], format!("longshore-{}", small.record["sandbox"].as_str().unwrap()));
    assert_eq!(world.actions.registrations(), 3);
    world.check_and_stop().await;
}

#[tokio::test]
async fn a_surplus_runner_is_frozen_while_it_is_removed_from_gitea() {
    let world = World::start(Dialect::Gitea).await;
    let began = Instant::now();
    let job = world.queue(json!({})).await;
    let runner = world.runner().await;
    world.actions.conclude(job, "cancelled");
    world.skip_until("the runner is frozen", async || world.signals().contains(&SIGSTOP)).await;
    assert!((15..80).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
    world.skip_until("the runner is gone", async || world.is_gone(&runner).await).await;
    assert_eq!(world.signals(), [SIGCONT, SIGSTOP, SIGCONT]);
    assert_eq!(world.outcome(&runner).await, "cancelled");
    assert_eq!(world.actions.registrations(), 1);
    world.check_and_stop().await;
}

#[tokio::test]
async fn a_runner_that_gets_a_job_while_it_is_dismissed_keeps_the_job() {
    let world = World::start(Dialect::Gitea).await;
    let job = world.queue(json!({})).await;
    let runner = world.runner().await;
    world.connect(json!(null)).await;
    world.hint().await;
    until("the runner is frozen", async || world.signals().contains(&SIGSTOP)).await;
    world.actions.assign(job, runner.id);
    world.skip_until("the runner goes on", async || world.signals().len() == 3).await;
    assert_eq!(world.actions.runners().len(), 1);
    assert_eq!(world.finish(job, &runner, "success").await, "passed");
    world.check_and_stop().await;
}

#[tokio::test]
async fn a_runner_that_gitea_overlooks_gets_a_companion_and_is_replaced_in_the_end() {
    let world = World::start(Dialect::Gitea).await;
    let began = Instant::now();
    world.queue(json!({})).await;
    let first = world.runner().await;
    world.skip_until("a second runner is registered", async || world.actions.registrations() == 2).await;
    assert!((10..80).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
    world.skip_until("the first runner is frozen", async || world.signals().contains(&SIGSTOP)).await;
    assert!(began.elapsed().as_secs() >= 90);
    world.reason("build", "its last runner has failed: it has taken no job").await;
    world.skip_until("the first runner is gone", async || world.is_gone(&first).await).await;
    world.check_and_stop().await;
}

#[tokio::test]
async fn after_a_failure_one_runner_at_a_time_is_tried_until_one_takes_a_job() {
    let world = World::start(Dialect::Gitea).await;
    let job = world.queue(json!({})).await;
    let broken = world.runner().await;
    broken.program.print("starting\nno route\n");
    broken.program.exit(0);
    let reason = world.reason("build", "its last runner").await;
    assert_eq!(reason, "its last runner has failed: the runner program has ended without a job: no route");
    assert_eq!(world.outcome(&broken).await, "failed");

    world.queue(json!({ "name": "second" })).await;
    world.queue(json!({ "name": "third" })).await;
    let runner = world.runner().await;
    world.reason("third", "its last runner").await;
    assert_eq!(world.actions.registrations(), 2);
    world.actions.assign(job, runner.id);
    world.reason("third", "a runner is connecting").await;
    world.check_and_stop().await;
}

#[tokio::test]
async fn a_change_of_the_policy_replaces_the_runners_without_a_job() {
    let world = World::start(Dialect::Gitea).await;
    let (job, busy) = world.begin(json!({})).await;
    world.until_busy(1).await;
    world.queue(json!({})).await;
    let idle = world.runner().await;
    world.set_policy(&json!({ "labels": { "small": { "image": "runner", "memory": "128MiB" } } })).await;
    world.hint().await;
    assert_eq!(world.runner().await.record["profile"]["label"]["memory"], "128MiB");
    world.skip_until("the idle runner is gone", async || world.is_gone(&idle).await).await;
    assert_eq!(world.finish(job, &busy, "success").await, "passed");
    world.check_and_stop().await;
}

#[tokio::test]
async fn while_the_git_host_fails_the_last_list_stays_and_idle_runners_go_after_a_while() {
    let world = World::start(Dialect::Gitea).await;
    world.hosted.state().about["has_pull_requests"] = true.into();
    let began = Instant::now();
    world.queue(json!({})).await;
    let runner = world.runner().await;
    assert_eq!(runner.record["profile"]["is_warm"], false);
    world.reason("build", "a runner is connecting").await;
    let outage = format!("GET {ROUTES}/jobs?status=queued");
    world.forge.answer(&outage, Reply::status(500));
    world.skip_until("the runner is frozen", async || world.signals().contains(&SIGSTOP)).await;
    assert!(began.elapsed().as_secs() >= 90);
    let jobs = world.jobs().await;
    assert!(jobs["problem"].as_str().unwrap().starts_with("the Git host has failed"), "{jobs}");
    assert_eq!((&jobs["queued"][0]["job"]["name"], &jobs["takes_forks"]), (&json!("build"), &json!(true)));
    world.forge.remove_route(&outage);
    world.check_and_stop().await;
}

#[tokio::test]
async fn a_new_leader_takes_over_the_runners_that_have_jobs() {
    let mut world = World::start(Dialect::Gitea).await;
    let (job, runner) = world.begin(json!({})).await;
    world.until_busy(1).await;
    world.fleet.restart_coordinator().await;
    until("the runner is followed again", async || world.signals() == [SIGCONT, SIGCONT]).await;
    assert_eq!(world.finish(job, &runner, "success").await, "passed");
    assert_eq!(world.actions.registrations(), 1);
    world.check_and_stop().await;
}

#[tokio::test]
async fn a_new_leader_ends_the_runners_of_a_repository_that_is_gone_but_no_sandbox_of_a_user() {
    let mut world = World::start(Dialect::Gitea).await;
    let (_, runner) = world.begin(json!({})).await;
    world.until_busy(1).await;
    let created =
        world.fleet.post(&format!("{E2B_API_PATH}/sandboxes"), &json!({ "templateID": "base" })).await.ok().json();
    world.fleet.delete(&world.path).await.ok();
    world.fleet.restart_coordinator().await;
    until("the runner is gone", async || world.is_gone(&runner).await).await;
    assert_eq!(world.outcome(&runner).await, "cancelled");
    world.fleet.get(&format!("{E2B_API_PATH}/sandboxes/{}", created["sandboxID"].as_str().unwrap())).await.ok();
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn jobs_are_listed_every_minute_and_more_often_while_one_waits_for_a_pool_without_workers() {
    let world = World::start(Dialect::Gitea).await;
    world.set_policy(&json!({ "labels": { "small": { "image": "runner", "pool": "empty" } } })).await;
    let lists = || world.forge.requests(&format!("GET {ROUTES}/jobs?page=1")).len();
    let seconds_for = async |count: usize| {
        let began = Instant::now();
        let wanted = lists() + count;
        world.skip_until("the jobs are listed", async || lists() >= wanted).await;
        began.elapsed().as_secs()
    };
    let job = world.actions.queue(&json!({}));
    let idle = seconds_for(1).await;
    assert!((20..120).contains(&idle), "{idle}");
    let busy = seconds_for(4).await;
    assert!((5..55).contains(&busy), "{busy}");
    world.reason("build", "a worker of the pool empty must add the runner program to runner").await;

    world.actions.conclude(job, "cancelled");
    world.hint().await;
    until("the helper is cancelled", async || world.fleet.runs("").await.iter().all(|run| run.outcome.is_some())).await;
    world.queue(json!({ "name": "next" })).await;
    assert!(!world.reason("next", "").await.contains("failed"));
    world.check_and_stop().await;
}
