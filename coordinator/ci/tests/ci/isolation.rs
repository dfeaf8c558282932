//! What keeps the runs of forks, of Dependabot and of protected branches apart from other runs.

use longshore_core::view::RunSummary;
use longshore_documents::repositories::scope::scoped;
use longshore_memory_fleet::{Answer, Method};
use longshore_pipeline::Pipeline;
use longshore_protocol::Outcome;
use serde_json::json;

use crate::world::{FILE, World};

const GROUPS: &str = "{name: ci, on: [push, pull_request], concurrency: {group: run, cancel: true}, \
                      steps: [{name: a, image: i, run: 'true', concurrency: step}]}";

fn scope(pipeline: &Pipeline) -> Option<&str> {
    pipeline.steps[0].spec.env.get("LONGSHORE_SCOPE").map(String::as_str)
}

/// The concurrency groups of the run and of its step.
fn groups(pipeline: Pipeline) -> [String; 2] {
    [pipeline.concurrency.unwrap().group, pipeline.steps[0].concurrency.clone().unwrap().group]
}

#[tokio::test]
async fn a_fork_runs_as_its_own_tenant_in_its_own_groups_once_the_policy_allows_forks() {
    let world = World::gitea().await;
    let own = world.pipeline(&world.push("main", &[(FILE, GROUPS)]).await).await;
    assert_eq!(scope(&own), None);
    assert_eq!(groups(own), [scoped("run", &world.id), "step".to_owned()]);

    let refused = world.push_pull(1, &world.host.create("ada/app"), &[]).await;
    assert!(refused.refused && refused.started[0].run.is_none(), "{refused:?}");
    world.allow_forks().await;
    world.approve_commit(&refused.commit).await;
    let approved = world.processed(&refused.reference, &refused.commit).await;
    assert_eq!(world.run(&approved).await.summary.tenant, world.view().await.repository.fork_tenant());
    let of_fork = world.pipeline(&approved).await;
    let namespace = format!("{}:refs/pull/1/head", world.id);
    assert_eq!(scope(&of_fork), Some(&*namespace));
    assert_eq!(groups(of_fork), [scoped("run", &namespace), scoped("step", &namespace)]);
    assert!(!approved.refused);
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn dependabot_and_a_branch_that_gets_a_limited_secret_have_their_own_caches() {
    let world = World::gitea().await;
    Answer::of(world.fleet.request(Method::PUT, "/v2/secrets/KEY?branch=main").body("a long secret")).await.ok();
    let file = "{name: ci, on: push, steps: [{name: a, image: i, run: 'true', secrets: [KEY]}]}";
    for (branch, is_scoped) in [("main", true), ("topic", false), ("dependabot/npm", true)] {
        let pipeline = world.pipeline(&world.push(branch, &[(FILE, file)]).await).await;
        assert_eq!(scope(&pipeline), is_scoped.then_some(&*format!("{}:refs/heads/{branch}", world.id)));
    }
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_run_has_its_own_caches_if_a_step_that_can_run_acts_for_the_repository() {
    let world = World::gitea().await;
    for keys in ["run: 'true', secrets: [{name: ID, audience: cloud}]", "push: {to: r.test/app, login: worker}"] {
        let step = format!("{{name: a, image: i, when: git.branch == 'main', {keys}}}");
        let file = format!("{{name: ci, on: push, steps: [{step}]}}");
        for (branch, is_scoped) in [("main", true), ("topic", false)] {
            let pipeline = world.pipeline(&world.push(branch, &[(FILE, &file)]).await).await;
            assert_eq!(scope(&pipeline), is_scoped.then_some(&*format!("{}:refs/heads/{branch}", world.id)));
        }
    }
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn no_other_run_can_build_an_image_under_the_name_that_a_scoped_run_uses() {
    let world = World::gitea().await;
    let file = "{name: ci, on: push, steps: [{name: a, image: {build: app}, run: 'true', secrets: [{name: ID, audience: a}]}]}";
    let mut names = Vec::new();
    for branch in ["main", "topic"] {
        let event = world.push(branch, &[(FILE, file), ("app/Dockerfile", "FROM scratch\n")]).await;
        let mut pipeline = world.pipeline(&event).await;
        names.extend(pipeline.builds().map(|build| build.reference("default")));
        pipeline.labels.clear();
        pipeline.steps[0].spec.env.clear();
        world
            .fleet
            .post("/v5/runs", &json!({ "pipeline": pipeline }))
            .await
            .assert_error(422, "BUILDKIT_CACHE_MOUNT_NS");
    }
    assert_ne!(names[0], names[1]);
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_removed_repositorys_runs_get_no_more_tokens() {
    let world = World::gitea().await;
    let file = "{name: ci, on: push, steps: [{name: a, image: i, run: 'true', secrets: [{name: ID, audience: a}]}]}";
    let first = world.run(&world.push("main", &[(FILE, file)]).await).await;
    assert_eq!(first.steps[0].outcome, Some(Outcome::Passed));
    world.fleet.delete(&world.path("")).await.ok();
    let repeated: RunSummary = world.ask(first.summary.run, "repeat").await.ok().parse();
    let outcome = world.fleet.settled(repeated.run).await.steps.remove(0).outcome;
    assert!(matches!(&outcome, Some(Outcome::Error { reason }) if reason.contains("was removed")), "{outcome:?}");
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_file_cannot_choose_its_scope() {
    let world = World::gitea().await;
    let file = "{name: ci, on: push, steps: [{name: a, image: i, run: 'true', env: {LONGSHORE_SCOPE: other}}]}";
    let started = world.push("main", &[(FILE, file)]).await.started.remove(0);
    assert!(started.run.is_none() && started.messages.contains("LONGSHORE_SCOPE"), "{started:?}");
    world.fleet.check_and_stop().await;
}
