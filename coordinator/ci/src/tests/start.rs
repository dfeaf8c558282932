//! How queued events are processed, as far as that starts no run.

use longshore_documents::repositories::{CommitState, EventOrders, save_trigger};
use longshore_fake_forge::{Change, Reply};
use longshore_pipeline::EventName;
use longshore_protocol::process::wall_ms;
use longshore_storage::store::documents::{Collection as _, DocumentChanges};
use longshore_wire::repositories::ForgeKind;
use longshore_wire::repositories::note::Topic;
use longshore_wire::repositories::trigger::{Trigger, TriggerState};

use super::{Rig, pipeline};

impl Rig {
    async fn queue(&self, trigger: &Trigger) {
        let mut changes = DocumentChanges::new();
        save_trigger(trigger, &self.repository.id, &mut changes);
        self.save(changes).await;
    }

    /// The stored state of an event.
    async fn current(&self, trigger: &Trigger) -> Trigger {
        self.repositories.event(&self.repository, trigger.id).await.unwrap()
    }
}

fn push(branch: &str, commit: &str, order: u64) -> Trigger {
    Trigger { order, ..Trigger::new(EventName::Push, format!("refs/heads/{branch}"), commit.to_owned()) }
}

#[tokio::test]
async fn an_event_that_starts_nothing_says_why() {
    let rig = Rig::gitea().await;
    let file = pipeline("pull_request");
    for (message, changes, reason, is_checked) in [
        ("Title\n\nBody", vec![Change::File(".longshore/README.md", b"")], "its commit has no pipeline file", true),
        ("Title", vec![Change::File(".longshore/ci.YML", file.as_bytes())], "no pipeline file's `on` matches", true),
        ("Title\n[ci skip]", vec![Change::File(".longshore/a.json", b"{")], "its commit says [ci skip]", false),
    ] {
        rig.app.git.commit_changes("main", message, &changes);
        let event = rig.watch().await.remove(0);
        assert!(event.reason.as_ref().unwrap().starts_with(reason), "{event:?}");
        assert_eq!((&*event.author, &*event.title, event.files_checked), ("Ada", "Title", is_checked));
    }
    assert!(rig.outbox().await.is_empty());
}

#[tokio::test]
async fn a_file_that_cannot_be_read_fails_its_status_unless_the_remote_takes_none() {
    for forge in [ForgeKind::Git, ForgeKind::Gitea] {
        let mut rig = Rig::gitea().await;
        rig.repository.forge = forge;
        let unwanted = pipeline("pull_request");
        let names: Vec<_> = (10..59).map(|n| format!(".longshore/z{n}.yaml")).collect();
        let mut changes: Vec<_> = names.iter().map(|name| Change::File(name, unwanted.as_bytes())).collect();
        changes.push(Change::File(".longshore/a.json", unwanted.as_bytes()));
        changes.push(Change::File(".longshore/a.yaml", unwanted.as_bytes()));
        changes.push(Change::Link(".longshore/b.yaml", "a.yaml"));
        rig.app.git.commit_changes("main", "Files", &changes);
        let event = rig.watch().await.remove(0);
        let errors = [
            ".longshore/a.yaml: another file has the same name with a different extension",
            ".longshore/b.yaml: it is a link; a pipeline must be a file",
            ".longshore/z57.yaml: a commit can have at most 50 pipeline files",
        ];
        assert_eq!(event.started.iter().map(|it| &it.messages).collect::<Vec<_>>(), errors);
        let statuses: Vec<_> = rig.outbox().await.into_iter().map(|it| (it.state, it.description)).collect();
        let expected = errors.map(|error| (CommitState::Failed, error.to_owned()));
        assert_eq!(statuses, if forge == ForgeKind::Git { &[][..] } else { &expected[..] });
    }
}

#[tokio::test]
async fn a_manual_event_finds_its_branch_or_tag_and_gets_an_order() {
    let rig = Rig::gitea().await;
    let commit = rig.app.git.commit("main", &[(".longshore/ci.yaml", &pipeline("pull_request"))]);
    rig.app.git.set_ref("refs/tags/v1", &commit);
    let not_manual = "its commit has no .longshore/ci.yaml with `manual` under `on`";
    for (typed, full, reason) in [
        ("main", "refs/heads/main", not_manual),
        ("v1", "refs/tags/v1", not_manual),
        ("x", "x", "there is no such branch or tag"),
    ] {
        let manual = Trigger::new(EventName::Manual, typed.to_owned(), String::new());
        let manual = Trigger { file: Some("ci.yaml".to_owned()), ..manual };
        rig.queue(&manual).await;
        rig.watch().await;
        let done = rig.current(&manual).await;
        assert_eq!((&*done.reference, done.reason.as_deref(), done.files_checked), (full, Some(reason), false));
        assert!(done.order >= manual.at_ms);
    }
}

#[tokio::test]
async fn an_event_that_cannot_start_holds_up_only_the_later_events_of_its_ref() {
    let rig = Rig::gitea().await;
    let commit = rig.app.git.commit("main", &[]);
    rig.watch().await;
    let events = [push("main", &commit, 2), push("main", &"1".repeat(40), 1), push("other", &commit, 3)];
    for event in &events {
        rig.queue(event).await;
    }
    rig.host.answer("GET /acme/app.git/info/refs", Reply::status(503));
    rig.watch().await;
    for (event, state) in events.iter().zip([TriggerState::Queued, TriggerState::Queued, TriggerState::Done]) {
        let current = rig.current(event).await;
        assert_eq!((current.state, current.order), (state, event.order));
    }
    assert!(rig.note(Topic::Start).await.contains("503"));

    rig.host.remove_route("GET /acme/app.git/info/refs");
    rig.watch().await;
    assert_eq!(rig.current(&events[0]).await.state, TriggerState::Done);
    assert_eq!(rig.note(Topic::Gone).await, "commit 1111111111 of refs/heads/main is gone, or is not a commit");
    assert_eq!(rig.note(Topic::Start).await, "");
}

#[tokio::test]
async fn the_order_of_events_keeps_rising_when_the_clock_was_set_back() {
    let rig = Rig::gitea().await;
    let future = wall_ms() + 3_600_000;
    rig.save(EventOrders::put(&rig.repository.id, &future, None)).await;
    rig.app.git.commit("a", &[]);
    rig.app.git.commit("b", &[]);
    assert_eq!(rig.watch().await.iter().map(|event| event.order - future).collect::<Vec<_>>(), [1, 2]);
}
