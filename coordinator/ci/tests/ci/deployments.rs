//! A deployment runs once, in order, and only for those who may start it.

use longshore_core::view::RunOutcome;
use longshore_memory_fleet::{Answer, Method, until};
use longshore_protocol::RunId;
use serde_json::json;

use crate::world::{FILE, PUSH, World};

impl World {
    /// Pushes files to `main`, and waits until the run asks for an approval.
    async fn push_until_asked(&self, files: &[(&str, &str)]) -> (String, RunId) {
        let (event, run) = self.push_and_start("main", files).await;
        self.asks(run).await;
        (event.commit, run)
    }

    async fn asks(&self, run: RunId) {
        let asks = async || self.fleet.run(run).await.steps.iter().any(|step| step.awaits_approval.is_some());
        until("the run asks for an approval", asks).await;
    }
}

#[tokio::test]
async fn an_older_commit_is_deployed_after_a_newer_one_only_by_a_repeat() {
    let world = World::gitea().await;
    let step = "{name: s, image: i, approval: true, sources: [{path: src, target: /src}], run: cat /src/n}";
    let file = format!("{{name: ci, on: push, steps: [{step}]}}");
    let (_, first) = world.push_until_asked(&[(FILE, &file), ("src/n", "1")]).await;
    let (_, second) = world.push_until_asked(&[("src/n", "2")]).await;
    let (newest, third) = world.push_until_asked(&[("src/n", "3")]).await;
    world.ask(first, "steps/s/approve").await.ok();
    world.ask(third, "steps/s/approve").await.ok();
    world.ask(second, "steps/s/approve").await.assert_error(409, &format!("newer commit {newest}"));
    world.ask(second, "cancel").await.ok();
    assert!(world.fleet.settled(second).await.steps[0].attempts.is_empty());

    let repeat = RunId::new();
    world.fleet.post(&format!("/v1/runs/{second}/repeat"), &json!({ "run": repeat })).await.ok();
    world.asks(repeat).await;
    world.ask(repeat, "steps/s/approve").await.ok();
    assert_eq!(world.fleet.log(repeat, "s").await, "2");
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn an_event_of_another_kind_cancels_nothing() {
    let world = World::gitea().await;
    let file = r#"
name: ci
on: [push, manual]
concurrency: {group: 'ci-${{ git.branch }}', cancel: true}
steps: [{name: s, image: i, run: 'true', approval: "${{ event.name == 'push' }}"}]
"#;
    let (commit, pushed) = world.push_until_asked(&[(FILE, file)]).await;
    world.start_by_hand(json!({ "ref": "main" })).await;
    world.ask(pushed, "steps/s/approve").await.ok();
    for context in [PUSH, "longshore/ci (manual)"] {
        assert_eq!(world.verdict(&commit, context).await, "success");
    }
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_newer_push_cancels_the_older_run_of_its_branch() {
    let world = World::gitea().await;
    let file = "
name: ci
on: push
concurrency: {group: '${{ event.ref }}', cancel: true}
steps: [{name: s, image: i, sources: [{path: ., target: /src}], run: test -e /src/quick || await never}]
";
    let (older, _) = world.push_and_start("main", &[(FILE, file)]).await;
    let newer = world.push("main", &[("quick", "")]).await;
    assert_eq!(world.verdict(&newer.commit, PUSH).await, "success");
    assert_eq!(world.verdict(&older.commit, PUSH).await, "error");
    assert_eq!(world.statuses(&older.commit, PUSH, 2).await[1]["description"], "Cancelled");
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn dependabots_branch_runs_without_secrets_until_a_person_starts_it() {
    let world = World::gitea().await;
    Answer::of(world.fleet.request(Method::PUT, "/v1/secrets/REGISTRY").body("a long secret")).await.ok();
    let file = "
name: ci
on: [push, manual]
defaults: {image: i, keep_going: true}
steps: [{name: plain, run: 'true'}, {name: secret, run: 'true', secrets: [REGISTRY]}]
";
    let steps = json!(world.run(&world.push("dependabot/npm/pad", &[(FILE, file)]).await).await.steps);
    assert_eq!(steps[0]["outcome"]["kind"], "passed");
    assert!(steps[1]["outcome"]["reason"].as_str().unwrap().contains("Dependabot's branches get none"), "{steps}");
    let by_hand = world.start_by_hand(json!({ "ref": "dependabot/npm/pad" })).await;
    assert_eq!(world.fleet.settled(by_hand).await.summary.outcome, Some(RunOutcome::Passed));
    world.fleet.check_and_stop().await;
}
