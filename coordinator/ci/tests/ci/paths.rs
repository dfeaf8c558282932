//! `paths` skips only what an earlier run has shown to pass with the same files.

use longshore_memory_fleet::until;
use longshore_wire::repositories::trigger::Trigger;

use crate::world::{FILE, PULL, PUSH, World};

/// A step that passes if the file `src/a` says `good`.
const TEST: &str = "name: test, image: i, sources: [{path: src, target: /src}], run: grep good /src/a";

impl World {
    /// For each step of the event's run, the commit since which the step is unchanged.
    async fn unchanged_since(&self, event: &Trigger) -> Vec<Option<String>> {
        self.pipeline(event).await.steps.iter().map(|step| step.unchanged_since().map(str::to_owned)).collect()
    }
}

#[tokio::test]
async fn a_push_outside_the_paths_of_a_file_runs_only_while_the_last_run_has_not_passed() {
    let world = World::gitea().await;
    let file = format!("{{name: ci, on: {{push: {{paths: [src]}}}}, steps: [{{{TEST}}}]}}");
    for (branch, files, runs) in [
        ("main", &[(FILE, &*file)][..], false),
        ("main", &[("src/a", "bad")], true),
        ("main", &[("README", "1")], true),
        ("topic", &[("README", "2")], true),
        ("main", &[("src/a", "good")], true),
        ("main", &[("README", "3")], false),
        ("other", &[("README", "4")], false),
        ("topic", &[("README", "5")], true),
    ] {
        let event = world.push(branch, files).await;
        assert_eq!(event.started.len(), usize::from(runs), "{branch} {files:?}");
    }
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_skipped_commit_leaves_its_changes_to_the_next_push() {
    let world = World::gitea().await;
    let file = format!("{{name: ci, on: {{push: {{paths: [src]}}}}, steps: [{{{TEST}}}]}}");
    world.push("main", &[(FILE, &file), ("src/a", "good")]).await;
    assert_eq!(world.push_with_message("Break it [skip ci]", "src/a", "bad").await.started, []);
    let next = world.push("main", &[("README", "1")]).await;
    assert_eq!(world.verdict(&next.commit, PUSH).await, "failure");
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_cancelled_step_runs_again_although_its_paths_are_unchanged() {
    let world = World::gitea().await;
    let file = "
name: ci
on: push
defaults: {image: i, sources: [{path: src, target: /src}]}
steps:
- {name: build, run: 'true', paths: [src]}
- {name: test, from: build, run: 'grep good /src/a || await never'}
";
    world.push("main", &[(FILE, file), ("src/a", "good")]).await;
    for files in [("src/a", "bad"), ("README", "1")] {
        let (event, run) = world.push_and_start("topic", &[files]).await;
        assert_eq!(world.unchanged_since(&event).await, [None, None]);
        until("`build` has passed", async || world.fleet.run(run).await.steps[0].outcome.is_some()).await;
        world.ask(run, "cancel").await.ok();
        assert_eq!(world.verdict(&event.commit, PUSH).await, "error");
    }
    world.push("topic", &[("src/a", "good again")]).await;
    let words = world.push("topic", &[("README", "2")]).await;
    assert!(world.unchanged_since(&words).await[0].is_some());
    assert_eq!(world.verdict(&words.commit, PUSH).await, "success");
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_pull_request_outside_the_paths_fails_like_its_base() {
    let world = World::gitea().await;
    let on = "{push: {branches: [main]}, pull_request: {paths: [src]}}";
    let file = format!("{{name: ci, on: {on}, statuses: steps, steps: [{{{TEST}}}]}}");
    world.push("main", &[(FILE, &file), ("src/a", "bad")]).await;
    let words = world.push_pull(1, &world.app, &[("README", "1")]).await;
    for context in [PULL, &format!("{PULL} / test")] {
        assert_eq!(world.verdict(&words.commit, context).await, "failure");
    }
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_file_that_could_not_run_is_planned_again_whatever_the_push_changes() {
    let world = World::gitea().await;
    let file = format!("{{name: ci, on: {{push: {{paths: [docs]}}}}, steps: [{{{TEST}}}]}}");
    let broken = world.push("main", &[(FILE, &file), ("docs/a", "1")]).await;
    assert_eq!(broken.started[0].run, None, "the step's sources are missing");
    assert!(world.push("main", &[("src/a", "good")]).await.started[0].run.is_some());
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_step_is_skipped_since_the_closest_run_in_which_it_has_passed() {
    let world = World::gitea().await;
    let file =
        format!("{{name: ci, on: push, steps: [{{{TEST}, paths: [src]}}, {{name: other, image: i, run: 'true'}}]}}");
    let since = async |branch, files: &[(&str, &str)]| {
        let event = world.push(branch, files).await;
        (world.unchanged_since(&event).await.remove(0), event.commit)
    };
    assert_eq!(since("main", &[(FILE, &file), ("src/a", "bad")]).await.0, None);
    assert_eq!(since("main", &[("README", "1")]).await.0, None, "the step has failed");
    let (unchanged, fixed) = since("main", &[("src/a", "good")]).await;
    assert_eq!(unchanged, None);
    let (unchanged, skipped) = since("main", &[("README", "2")]).await;
    assert_eq!(unchanged, Some(fixed));
    let (unchanged, on_topic) = since("topic", &[("README", "3")]).await;
    assert_eq!(unchanged, Some(skipped), "a new branch relies on the run of its merge base");
    assert_eq!(since("topic", &[("README", "4")]).await.0, Some(on_topic));
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn an_allowed_failure_counts_as_a_pass_and_a_false_condition_as_nothing() {
    let world = World::gitea().await;
    let file = "
name: ci
on: push
defaults: {image: i}
steps:
- {name: allowed, run: 'false', allow_failure: true, paths: [src]}
- {name: first, run: 'true', paths: [src]}
- {name: conditional, run: 'true', needs: [first], when: 'outcome(\"first\") == \"failed\"', paths: [src]}
- {name: second, run: 'true', paths: [src]}
- {name: rescue, run: 'true', needs: [second], when: failed, paths: [src]}
";
    world.push("main", &[(FILE, file)]).await;
    let pipeline = world.pipeline(&world.push("main", &[("README", "1")]).await).await;
    for (name, is_skipped) in [("allowed", true), ("conditional", false), ("second", true), ("rescue", true)] {
        let step = pipeline.steps.iter().find(|step| step.name.as_str() == name).unwrap();
        assert_eq!(step.unchanged_since().is_some(), is_skipped, "{name}");
    }
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_pull_request_outside_the_paths_gets_a_status_without_a_run_once_the_steps_have_passed() {
    let world = World::gitea().await;
    let file = format!("{{name: ci, on: {{pull_request: {{paths: [src]}}}}, statuses: steps, steps: [{{{TEST}}}]}}");
    world.push("main", &[(FILE, &file), ("src/a", "good")]).await;
    let first = world.push_pull(1, &world.app, &[("README", "1")]).await;
    assert!(first.started[0].run.is_some(), "no run has shown yet that the step passes");
    let second = world.push_pull(2, &world.app, &[("README", "2")]).await;
    assert_eq!(second.started, []);
    for context in [PULL, &format!("{PULL} / test")] {
        assert_eq!(world.verdict(&second.commit, context).await, "success");
    }
    let third = world.push_pull(2, &world.app, &[("src/a", "bad")]).await;
    assert_eq!(world.verdict(&third.commit, PULL).await, "failure");
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_branch_relies_on_the_run_of_its_merge_base_although_the_default_branch_has_moved_on() {
    let world = World::gitea().await;
    let file = format!("{{name: ci, on: push, steps: [{{{TEST}, paths: [src]}}]}}");
    let base = world.push("main", &[(FILE, &file), ("src/a", "good")]).await.commit;
    for content in ["1", "2"] {
        world.push("main", &[("src/b", content)]).await;
    }
    world.app.git.set_ref("refs/pull/1/head", &base);
    let commit = world.app.git.commit("refs/pull/1/head", &[("README", "1")]);
    world.app.git.set_ref("topic", &commit);
    assert_eq!(world.unchanged_since(&world.announce("refs/heads/topic", &commit).await).await, [Some(base)]);
    world.fleet.check_and_stop().await;
}
