//! The backoff after a failure, and the operator's note about it.

use std::time::Duration;

use longshore_documents::repositories::note_changes;
use longshore_repositories::forges::ForgeError;
use longshore_repositories::git::GitError;
use longshore_wire::repositories::note::Topic;
use tokio::time::Instant;

use super::{Rig, assert_due};
use crate::problem::{Problem, Retries};

fn outage(message: &str) -> Problem {
    GitError::Unavailable(message.to_owned()).into()
}

#[tokio::test]
async fn the_wait_doubles_up_to_half_a_minute_and_starts_anew_after_a_success() {
    let rig = Rig::gitea().await;
    let mut retries = Retries::new(Topic::Fetch);
    for _ in 0..2 {
        for ms in [500, 1_000, 2_000, 4_000, 8_000, 16_000, 30_000, 30_000] {
            let start = Instant::now();
            retries.after(Err(outage("down")), rig.service(), &rig.repository).await;
            assert_due(retries.next.unwrap(), start, Duration::from_millis(ms));
            assert!(!retries.must_wait_long());
        }
        assert_eq!(rig.note(Topic::Fetch).await, "down");
        retries.after(Ok(()), rig.service(), &rig.repository).await;
        assert_eq!((retries.next, &*rig.note(Topic::Fetch).await), (None, ""));
    }
}

#[tokio::test]
async fn a_rate_limit_and_an_oversized_repository_have_their_own_waits() {
    let rig = Rig::gitea().await;
    let limited = |secs| Problem::from(ForgeError::Limited(Duration::from_secs(secs)));
    for (problem, secs) in [(limited(7), 7), (limited(600), 30), (GitError::TooLarge("large".to_owned()).into(), 3_600)]
    {
        let mut retries = Retries::new(Topic::Fetch);
        let start = Instant::now();
        retries.after(Err(problem), rig.service(), &rig.repository).await;
        assert_due(retries.next.unwrap(), start, Duration::from_secs(secs));
        assert_eq!(retries.must_wait_long(), secs > 30);
    }
}

#[tokio::test]
async fn a_note_is_written_only_when_its_message_changes() {
    let rig = Rig::gitea().await;
    let mut retries = Retries::new(Topic::Start);
    for (message, written) in [("first", "first"), ("first", ""), ("second", "second")] {
        rig.save(note_changes(Topic::Start, &rig.repository.id, None)).await;
        retries.after(Err(outage(message)), rig.service(), &rig.repository).await;
        assert_eq!(rig.note(Topic::Start).await, written);
    }
}
