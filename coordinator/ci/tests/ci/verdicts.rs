//! What a commit shows if it has several runs. A Git host merges by the last status of each required name.

use crate::world::{FILE, Opened, PULL, PUSH, World};

impl World {
    /// A pull request by `ada` into `main`, from the repository's branch `own`.
    fn own_pull<'a>(&'a self, commit: &'a str) -> Opened<'a> {
        Opened { number: 1, author: "ada", head: &self.app, branch: "own", commit, base: "main" }
    }

    /// Adds the branch `other`, and a branch `own` with this file. Returns the commit of `own`.
    fn with_two_branches(&self, file: &str) -> String {
        self.app.git.set_ref("other", "main");
        self.commit("refs/heads/own", &[(FILE, file)])
    }
}

#[tokio::test]
async fn a_new_branch_leaves_a_red_commit_red() {
    let world = World::gitea().await;
    let file = "
name: ci
on: push
steps: [{name: a, image: i, run: 'true'}, {name: b, image: i, run: 'false', when: git.branch == 'main'}]
";
    let red = world.push("main", &[(FILE, file)]).await.commit;
    assert_eq!(world.verdict(&red, PUSH).await, "failure");
    world.app.git.set_ref("new", &red);
    world.announce("refs/heads/new", &red).await;
    let sent = world.statuses(&red, PUSH, 4).await;
    assert_eq!((&sent[3]["state"], &sent[3]["target_url"]), (&sent[1]["state"], &sent[1]["target_url"]));
    assert!(sent[3]["description"].as_str().unwrap().ends_with("(branch main)"), "{sent:?}");
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_fork_with_the_same_commit_changes_no_verdict() {
    for (fails_if, verdict) in [("not event.fork", "failure"), ("event.fork", "success")] {
        let world = World::gitea().await;
        world.allow_forks().await;
        let steps =
            format!("{{name: a, image: i, run: 'true'}}, {{name: b, image: i, run: 'false', when: {fails_if}}}");
        let commit = world.with_two_branches(&format!("{{name: ci, on: pull_request, steps: [{steps}]}}"));
        let own = world.open_pull(&world.own_pull(&commit)).await;
        assert_eq!(world.verdict(&commit, PULL).await, verdict);

        let fork = world.host.create("eve/app");
        let copy = world.open_pull(&Opened { number: 2, author: "eve", head: &fork, ..world.own_pull(&commit) }).await;
        world.approve_commit(&commit).await;
        let copy = world.processed(&copy.reference, &commit).await;
        assert_ne!(world.run(&copy).await.summary.outcome, world.run(&own).await.summary.outcome);
        assert_eq!(world.states(&commit, PULL, 5).await[4], verdict);
        world.fleet.check_and_stop().await;
    }
}

#[tokio::test]
async fn a_fork_that_the_policy_has_refused_turns_green_once_it_is_allowed() {
    let world = World::gitea().await;
    let commit = world.with_two_branches("{name: ci, on: pull_request, steps: [{name: a, image: i, run: 'true'}]}");
    let fork = world.host.create("eve/app");
    let event = world.open_pull(&Opened { author: "eve", head: &fork, ..world.own_pull(&commit) }).await;
    let approval = serde_json::json!({ "commit": commit });
    assert!(world.fleet.post(&world.path("/approvals"), &approval).await.text().contains("forks: true"));

    world.fleet.put("/v1/policy", &serde_json::json!({ "pools": { "other": { "forks": true } } })).await.ok();
    world.approve_commit(&commit).await;
    assert_ne!(world.verdict(&commit, PULL).await, "success");
    let link = world.statuses(&commit, PULL, 2).await[1]["target_url"].as_str().unwrap().to_owned();
    let page = world.fleet.get(link.strip_prefix(&world.fleet.url("")).unwrap()).await.ok().text();
    assert!(page.contains(&format!("Approve {}", &commit[..10])), "{page}");

    world.allow_forks().await;
    world.approve_commit(&commit).await;
    world.processed(&event.reference, &commit).await;
    assert_eq!(world.states(&commit, PULL, 4).await[3], "success");
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_step_waits_with_its_file_after_a_change_of_the_base() {
    let world = World::gitea().await;
    world.allow_forks().await;
    let file = "
name: ci
on: pull_request
statuses: steps
steps: [{name: strict, image: i, run: 'false', when: event.base == 'main'}]
";
    let (commit, fork) = (world.with_two_branches(file), world.host.create("eve/app"));
    world.open_pull(&Opened { author: "eve", head: &fork, base: "other", ..world.own_pull(&commit) }).await;
    world.approve_commit(&commit).await;
    let step = format!("{PULL} / strict");
    for context in [PULL, &step] {
        assert_eq!(world.verdict(&commit, context).await, "success");
    }
    let sent = world.states(&commit, &step, 1).await.len();
    world.change_base(1, "main").await;
    assert_eq!(world.states(&commit, &step, sent + 1).await[sent], "pending");
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_step_that_the_next_run_lacks_follows_its_file() {
    for [(first, before), (second, after)] in
        [[("false", "failure"), ("true", "success")], [("true", "success"), ("false", "failure")]]
    {
        let world = World::gitea().await;
        let file = r#"
name: ci
on: pull_request
statuses: steps
defaults: {image: i}
steps:
- name: choose
  env: {BASE: '${{ event.base }}'}
  run: |
    echo 'all=["FIRST"]' > $LONGSHORE_OUTPUT
    test $BASE != main || echo 'all=["SECOND"]' > $LONGSHORE_OUTPUT
- {name: s, matrix: {program: '${{ steps.choose.all }}'}, run: '${{ matrix.program }}'}
"#;
        let commit = world.with_two_branches(&file.replace("FIRST", first).replace("SECOND", second));
        world.open_pull(&Opened { base: "other", ..world.own_pull(&commit) }).await;
        assert_eq!(world.verdict(&commit, PULL).await, before);
        world.change_base(1, "main").await;
        let step = format!("{PULL} / s[program={first}]");
        assert_eq!(world.states(&commit, &step, 3).await, [before, "pending", after]);
        world.fleet.check_and_stop().await;
    }
}
