//! How pipeline files become runs.

use serde_json::json;

use crate::world::{FILE, PUSH, World};

#[tokio::test]
async fn a_push_runs_with_the_files_of_its_commit_and_gets_a_status() {
    let world = World::gitea().await;
    let file =
        "{name: ci, on: push, steps: [{name: a, image: i, sources: [{path: ., target: /src}], run: cat /src/a}]}";
    let event = world.push("main", &[(FILE, file), ("a", "hello")]).await;
    let run = world.run(&event).await.summary;
    assert_eq!(world.fleet.log(run.run, "a").await, "hello");
    assert_eq!((&*run.labels["branch"], &run.labels["commit"]), ("main", &event.commit));
    assert_eq!(run.tenant, world.view().await.repository.tenant);
    assert_eq!(world.verdict(&event.commit, PUSH).await, "success");
    assert!(event.files_checked);
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_manual_event_passes_its_parameters_and_its_branch_to_the_run() {
    let world = World::gitea().await;
    let file = "
name: ci
on: manual
parameters: {word: {default: a}}
steps:
- {name: a, image: i, run: echo $TEXT, env: {TEXT: '${{ parameters.word }} ${{ git.branch }} ${{ event.name }}'}}
";
    let push = world.push("main", &[(FILE, file)]).await;
    let run = world.start_by_hand(json!({ "parameters": { "word": "b" } })).await;
    assert_eq!(world.fleet.settled(run).await.summary.labels["commit"], push.commit);
    assert_eq!(world.fleet.log(run, "a").await, "b main manual\n");
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn each_file_gets_the_checkout_that_it_asks_for() {
    let world = World::gitea().await;
    let file = |history: bool| {
        let step = "{name: a, image: i, sources: [{path: .git, target: /git}], run: cat /git/HEAD}";
        format!("{{name: ci, on: push, checkout: {{history: {history}}}, steps: [{step}]}}")
    };
    let files =
        [(".longshore/a.yaml", &*file(false)), (".longshore/b.yaml", &file(true)), (".longshore/c.yaml", &file(false))];
    let event = world.push("main", &files).await;
    let has_run: Vec<_> = event.started.iter().map(|started| started.run.is_some()).collect();
    assert_eq!(has_run, [false, true, false], "{event:?}");
    assert_eq!(world.verdict(&event.commit, "longshore/a (push)").await, "failure");
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn at_most_100_steps_get_statuses_of_their_own() {
    let world = World::gitea().await;
    for (statuses, count, has_run) in [("run", 101, true), ("steps", 101, false), ("steps", 100, true)] {
        let skipped: Vec<_> =
            (1..count).map(|n| format!("{{name: s{n}, image: i, run: 'true', when: event.fork}}")).collect();
        let steps = format!("{{name: a, image: i, run: 'true'}}, {}", skipped.join(", "));
        let event = world
            .push("main", &[(FILE, &format!("{{name: ci, on: push, statuses: {statuses}, steps: [{steps}]}}"))])
            .await;
        let started = &event.started[0];
        assert_eq!(
            (started.run.is_some(), started.messages.contains("at most 100 steps")),
            (has_run, !has_run),
            "{event:?}"
        );
    }
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn the_page_of_a_run_has_the_warnings_of_its_plan() {
    let world = World::gitea().await;
    let file = "{name: ci, on: push, steps: [{name: s, image: i, env: {a-b: c}, run: 'true'}]}";
    let run = world.run(&world.push("main", &[(FILE, file)]).await).await.summary.run;
    assert!(world.fleet.get(&format!("/runs/{run}")).await.ok().text().contains("does not pass the variable"));
    world.fleet.check_and_stop().await;
}
