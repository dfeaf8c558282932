//! How the polling interval follows the state of the webhook.

use std::time::Duration;

use longshore_documents::repositories::{HookState, HookStates, POLL_BESIDE_WEBHOOK_MS, note_changes};
use longshore_repositories::git::Refs;
use longshore_storage::store::documents::Collection as _;
use longshore_wire::repositories::note::Topic;
use tokio::time::Instant;

use super::{Rig, assert_due, skip_time};
use crate::polling::Polling;

async fn with_webhook(poll_ms: u64, state: HookState) -> Rig {
    let mut rig = Rig::gitea().await;
    rig.repository.webhook = Some("the address".to_owned());
    rig.repository.poll_ms = poll_ms;
    rig.save(HookStates::put(&rig.repository.id, &state, None)).await;
    rig
}

async fn assert_interval(rig: &Rig, polling: &mut Polling<'_>, secs: u64) {
    let connection = rig.connection();
    let start = Instant::now();
    assert_due(polling.next_poll(&rig.upstream(&connection)).await.unwrap(), start, Duration::from_secs(secs));
}

fn refs(branch: &str, tag: &str) -> Refs {
    [("refs/heads/main".to_owned(), branch.to_owned()), ("refs/tags/v1".to_owned(), tag.to_owned())].into()
}

#[tokio::test]
async fn an_untested_webhook_shortens_only_the_default_interval() {
    for (poll_ms, secs) in [(POLL_BESIDE_WEBHOOK_MS, 15), (600_000, 600)] {
        let rig = with_webhook(poll_ms, HookState::Untested).await;
        let mut polling = Polling::load(rig.service(), &rig.repository).await.unwrap();
        assert_interval(&rig, &mut polling, secs).await;
        polling.webhook_delivered().await.unwrap();
        assert_interval(&rig, &mut polling, poll_ms / 1000).await;
        assert!(rig.documents::<HookStates>().await == [HookState::Working]);
    }
}

#[tokio::test]
async fn a_push_without_a_delivery_marks_the_webhook_as_silent_until_one_arrives() {
    let rig = with_webhook(600_000, HookState::Working).await;
    let mut polling = Polling::load(rig.service(), &rig.repository).await.unwrap();
    polling.fetched(&refs("a", "a"));
    polling.fetched(&refs("a", "moved"));
    assert_interval(&rig, &mut polling, 600).await;
    polling.fetched(&refs("moved", "moved"));
    assert_interval(&rig, &mut polling, 15).await;
    assert_eq!(rig.note(Topic::Delivery).await, "", "the delivery may still arrive");

    skip_time(Duration::from_secs(15)).await;
    assert_interval(&rig, &mut polling, 15).await;
    assert!(rig.note(Topic::Delivery).await.ends_with("can reach the address"));
    assert!(rig.documents::<HookStates>().await == [HookState::Silent]);

    polling.webhook_delivered().await.unwrap();
    assert_interval(&rig, &mut polling, 600).await;
    assert_eq!(rig.note(Topic::Delivery).await, "");
}

#[tokio::test]
async fn the_note_about_a_silent_webhook_is_renewed_every_hour() {
    let rig = with_webhook(600_000, HookState::Silent).await;
    let mut polling = Polling::load(rig.service(), &rig.repository).await.unwrap();
    for (minutes, is_noted) in [(0, true), (50, false), (11, true)] {
        rig.save(note_changes(Topic::Delivery, &rig.repository.id, None)).await;
        skip_time(Duration::from_mins(minutes)).await;
        assert_interval(&rig, &mut polling, 15).await;
        assert_eq!(!rig.note(Topic::Delivery).await.is_empty(), is_noted);
    }
}

#[tokio::test]
async fn a_public_repository_claims_two_requests_of_githubs_rate_limit_for_each_poll() {
    for (is_public, secs) in [(false, 2), (true, 3)] {
        let mut rig = Rig::github_app().await;
        rig.repository.poll_ms = 1_000;
        rig.repository.public = is_public;
        // Polls may use ten requests per second. With another repository, the account wants twenty or thirty.
        let other = rig.connection();
        other.forge.as_ref().unwrap().poll_interval(Duration::from_secs(1), if is_public { 28 } else { 19 });
        assert_interval(&rig, &mut Polling::load(rig.service(), &rig.repository).await.unwrap(), secs).await;
    }
}
