//! Which movements of branches and tags become events.

use longshore_documents::repositories::{Tip, Tips};
use longshore_pipeline::EventName;
use longshore_repositories::forges::{ForgeDeliveries, Hint};
use longshore_wire::repositories::note::Topic;
use longshore_wire::repositories::trigger::Trigger;

use super::Rig;

impl Rig {
    async fn deliver_push(&self, name: &str, commit: &str) {
        self.deliver(Hint::Ref { name: name.to_owned(), after: Some(commit.to_owned()) }).await;
    }
}

/// Each event's earlier and new commit.
fn moves(events: &[Trigger]) -> Vec<(Option<&str>, &str)> {
    events.iter().map(|event| (event.before.as_deref(), event.commit.as_str())).collect()
}

#[tokio::test]
async fn a_poll_makes_one_event_for_the_newest_commit_of_a_moved_branch() {
    let rig = Rig::gitea().await;
    let first = rig.app.git.commit("main", &[]);
    assert_eq!(moves(&rig.watch().await), [(None, &*first)]);
    assert_eq!(rig.watch().await, []);
    rig.app.git.commit("main", &[]);
    let third = rig.app.git.commit("main", &[]);
    assert_eq!(moves(&rig.watch().await), [(Some(&*first), &*third)]);
    assert_eq!(rig.note(Topic::ForcePush).await, "");

    rig.app.git.set_ref("main", &first);
    assert_eq!(moves(&rig.watch().await), [(Some(&*third), &*first)]);
    let note = format!("the branch main was force-pushed from {} to {};", &third[..10], &first[..10]);
    assert!(rig.note(Topic::ForcePush).await.starts_with(&note));
}

#[tokio::test]
async fn each_delivered_push_gets_an_event_unless_a_later_one_was_handled() {
    let rig = Rig::gitea().await;
    let [a, b, c, d] = [(); 4].map(|()| rig.app.git.commit("main", &[]));
    for commit in [&a, &c, &b, &c] {
        rig.deliver_push("refs/heads/main", commit).await;
    }
    rig.deliver_push("refs/heads/deleted", &a).await;
    assert_eq!(moves(&rig.watch().await), [(None, &*a), (Some(&*a), &*c), (Some(&*c), &*d)]);
    assert!(rig.documents::<ForgeDeliveries>().await.is_empty());
    assert_eq!(rig.note(Topic::Gone).await, "");
}

#[tokio::test]
async fn a_delivered_commit_that_is_no_longer_on_its_branch_gives_way_to_the_newest() {
    let rig = Rig::gitea().await;
    let newest = rig.app.git.commit("main", &[]);
    rig.deliver_push("refs/heads/main", &"1".repeat(40)).await;
    assert_eq!(moves(&rig.watch().await), [(None, &*newest)]);
    assert_eq!(rig.note(Topic::Gone).await, "commit 1111111111 was pushed to the branch main, and is no longer on it");
}

#[tokio::test]
async fn a_tag_has_one_event_with_the_tagged_commit_whatever_its_delivery_names() {
    let rig = Rig::gitea().await;
    let commit = rig.app.git.commit("main", &[]);
    rig.watch().await;
    rig.app.git.run(&["tag", "-a", "-m", "Release", "v1", &commit]);
    rig.deliver_push("refs/tags/v1", &commit).await;
    assert_eq!(moves(&rig.watch().await), [(None, &*commit)]);

    rig.app.git.delete_ref("refs/tags/v1");
    assert_eq!(rig.watch().await, []);
    assert_eq!(rig.note(Topic::Deleted).await, "the tag v1 was deleted; that starts nothing");
    assert_eq!(rig.documents::<Tips>().await, [Tip::new("refs/heads/main", &commit)]);
}

#[tokio::test]
async fn refs_that_vanish_together_start_something_only_if_they_return_changed() {
    let rig = Rig::gitea().await;
    let commit = rig.app.git.commit("main", &[]);
    let names = ["a", "b", "c"];
    for name in names {
        rig.app.git.set_ref(name, &commit);
    }
    rig.watch().await;
    for name in names {
        rig.app.git.delete_ref(name);
    }
    assert_eq!(rig.watch().await, []);
    assert!(rig.note(Topic::Deleted).await.starts_with("the branch a was deleted, with 2 more;"));

    rig.app.git.set_ref("a", &commit);
    let other = rig.app.git.commit("b", &[]);
    assert_eq!(moves(&rig.watch().await), [(None, &*other)]);
    let missing: Vec<_> =
        rig.documents::<Tips>().await.into_iter().filter(|tip| tip.missing).map(|tip| tip.name).collect();
    assert_eq!(missing, ["refs/heads/c"]);
}

#[tokio::test]
async fn a_branch_of_a_merge_queue_is_a_push_and_a_pull_request() {
    let rig = Rig::gitea().await;
    rig.app.git.commit("gh-readonly-queue/main/pr-7-abc", &[]);
    let events = rig.watch().await;
    let kinds: Vec<_> = events.iter().map(|event| (event.event, event.pull.as_ref().map(|pull| pull.number))).collect();
    assert_eq!(kinds, [(EventName::Push, None), (EventName::PullRequest, Some(7))]);
}
