//! Which pull requests become events, and which of them are trusted.

use longshore_documents::repositories::{CommitState, Tip, Tips, WaitingTriggers};
use longshore_fake_forge::Reply;
use longshore_repositories::forges::{ForgeDeliveries, Hint};
use longshore_storage::store::documents::DocumentChanges;
use longshore_wire::repositories::note::Topic;
use longshore_wire::repositories::trigger::TriggerState;

use super::{Rig, pipeline, too_large};

/// A repository whose branch `main` has had its event. Returns its commit too.
async fn with_main() -> (Rig, String) {
    let rig = Rig::gitea().await;
    let commit = rig.app.git.commit("main", &[]);
    rig.watch().await;
    (rig, commit)
}

#[tokio::test]
async fn only_a_writers_pull_request_from_a_branch_of_the_repository_is_trusted() {
    let (rig, commit) = with_main().await;
    rig.app.state().writers.push("writer".to_owned());
    let fork = rig.host.create("writer/app");
    for (number, author, head, branch, expected) in [
        (1, "writer", &rig.app, "main", ("main", false, false)),
        (2, "reader", &rig.app, "main", ("reader:main", true, true)),
        (3, "writer", &fork, "main", ("writer:main", true, false)),
        (4, "writer", &rig.app, "refs/pull/4/head", ("writer:refs/pull/4/head", true, false)),
    ] {
        rig.app.set_pull(number, author, head, branch, &commit);
        let [event] = &rig.watch().await[..] else { panic!("pull request {number} has one event") };
        let pull = event.pull.as_ref().unwrap();
        assert_eq!((&*pull.branch, pull.fork, pull.needs_approval), expected);
        assert_eq!((&*event.author, &event.title), (author, &format!("Pull request {number}")));
    }
}

#[tokio::test]
async fn a_pull_request_has_an_event_for_each_commit_and_base() {
    let (rig, commit) = with_main().await;
    let fork = rig.host.create("eve/app");
    let mut changes = DocumentChanges::new();
    Tip::new(&Tip::of_pull(1), &commit).save(&rig.repository.id, &mut changes);
    rig.save(changes).await;
    rig.app.set_pull(1, "eve", &fork, "topic", &commit);
    assert_eq!(rig.watch().await, [], "the pull request was open when the repository was connected");
    rig.app.edit_pull(1, |pull| pull["base"]["ref"] = "next".into());
    assert_eq!(rig.watch().await[0].pull.as_ref().unwrap().base, "next");
    assert_eq!(rig.watch().await, []);
    let next = rig.app.git.commit("refs/pull/1/head", &[]);
    rig.app.edit_pull(1, |pull| pull["head"]["sha"] = next.as_str().into());
    assert_eq!(rig.watch().await[0].commit, next);
    assert!(rig.host.requests("GET /repos/acme/app/pulls/1").is_empty(), "the list says enough");
}

#[tokio::test]
async fn a_pull_request_has_no_event_while_its_commit_is_not_where_the_host_says() {
    let (rig, _) = with_main().await;
    let fork = rig.host.create("eve/app");
    let rewritten = rig.app.git.commit("refs/pull/1/head", &[]);
    rig.app.set_pull(1, "ada", &rig.app, "main", &rewritten);
    rig.app.set_pull(2, "eve", &fork, "topic", &"1".repeat(40));
    rig.app.set_pull(3, "eve", &fork, "topic", "main");
    assert_eq!(rig.watch().await, []);
    assert_eq!((rig.documents::<Tips>().await.len(), &*rig.note(Topic::Fetch).await), (1, ""));
}

#[tokio::test]
async fn an_oversized_pull_request_is_dismissed_and_blocks_nothing() {
    let (rig, _) = with_main().await;
    let huge = rig.app.git.commit("refs/pull/1/head", &[("a", &too_large())]);
    rig.app.set_pull(1, "eve", &rig.host.create("eve/app"), "topic", &huge);
    assert!(rig.watch().await[0].reason.as_ref().unwrap().contains("--repository-bytes"));
    assert_eq!(rig.note(Topic::Fetch).await, "");
}

#[tokio::test]
async fn a_waiting_event_is_withdrawn_when_its_own_pull_request_moves_or_closes() {
    let (rig, main) = with_main().await;
    let fork = rig.host.create("eve/app");
    let commit = rig.app.git.commit("refs/pull/1/head", &[(".longshore/ci.yaml", &pipeline("pull_request"))]);
    for number in [1, 2] {
        rig.app.set_pull(number, "eve", &fork, "topic", &commit);
    }
    assert!(rig.watch().await.iter().all(|event| event.state == TriggerState::Waiting));
    let waiting =
        async || rig.documents::<WaitingTriggers>().await.into_iter().map(|it| it.reference).collect::<Vec<_>>();

    rig.app.set_pull(1, "eve", &fork, "topic", &main);
    rig.watch().await;
    assert_eq!(waiting().await, ["refs/pull/2/head"]);
    rig.host.list("GET /repos/acme/app/pulls", None, Vec::new());
    rig.watch().await;
    assert_eq!(waiting().await, ["refs/pull/2/head"], "a list that misses a pull request proves nothing");
    rig.app.edit_pull(2, |pull| pull["state"] = "closed".into());
    rig.watch().await;
    assert!(waiting().await.is_empty());
    assert!(rig.documents::<Tips>().await.iter().all(|tip| tip.name != "refs/pull/2/head"));
    let states: Vec<_> = rig.outbox().await.iter().map(|status| status.state).collect();
    assert_eq!(states, [CommitState::Waiting, CommitState::Waiting, CommitState::Cancelled, CommitState::Cancelled]);
}

#[tokio::test]
async fn a_pull_request_that_cannot_be_read_holds_no_other_delivery_up() {
    let (rig, commit) = with_main().await;
    rig.app.set_pull(2, "ada", &rig.app, "main", &commit);
    rig.host.list("GET /repos/acme/app/pulls", None, Vec::new());
    rig.host.answer("GET /repos/acme/app/pulls/1", Reply::status(500));
    rig.deliver(Hint::Pull(1)).await;
    rig.deliver(Hint::Pull(2)).await;
    assert_eq!(rig.watch().await[0].reference, "refs/pull/2/head");
    assert!(rig.documents::<ForgeDeliveries>().await.is_empty());
}
