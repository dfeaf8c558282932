//! The rules of this folder that need no server. The clients are tested in `tests/repositories/forges`.

use std::sync::Arc;
use std::time::Duration;

use longshore_fake_forge::signature;
use longshore_protocol::secret::SecretValue;
use serde_json::{Value, json};
use tokio::time::{Instant, advance, timeout};

use super::budget::{Budget, Budgets, Purpose};
use super::quota::Quota;
use super::responses::{Kept, Responses};
use super::text::cut;
use super::{ForgeError, Hint, is_signed};

#[tokio::test(start_paused = true)]
async fn a_request_waits_until_its_points_fit_into_the_minute() {
    let budget = Budget::default();
    let start = Instant::now();
    let mut sent_at = Vec::new();
    for points in [5, 4, 1, 1, 4, 5] {
        drop(budget.spend(Purpose::Work, points, Some(10)).await.unwrap());
        sent_at.push(start.elapsed().as_secs());
        advance(Duration::from_secs(1)).await;
    }
    assert_eq!(sent_at, [0, 1, 2, 65, 66, 67]);
}

#[tokio::test(start_paused = true)]
async fn the_points_of_a_slow_request_count_once_and_from_its_response() {
    let budget = Budget::default();
    let start = Instant::now();
    let slow = budget.spend(Purpose::Work, 5, Some(10)).await.unwrap();
    let response = async {
        tokio::time::sleep(Duration::from_secs(20)).await;
        drop(slow);
    };
    let ((), next) = tokio::join!(response, budget.spend(Purpose::Work, 6, Some(10)));
    drop(next.unwrap());
    assert_eq!(start.elapsed().as_secs(), 85);
    drop(budget.spend(Purpose::Work, 4, Some(10)).await.unwrap());
    assert_eq!(start.elapsed().as_secs(), 85);
}

#[tokio::test(start_paused = true)]
async fn at_most_32_requests_are_under_way() {
    let budget = Budget::default();
    let mut permits = Vec::new();
    while let Ok(permit) = timeout(Duration::from_secs(1), budget.spend(Purpose::Work, 1, None)).await {
        permits.push(permit.unwrap());
    }
    assert_eq!(permits.len(), 32);
}

#[tokio::test(start_paused = true)]
async fn the_longest_pause_that_the_host_has_asked_for_holds() {
    let budget = Budget::default();
    budget.refused(Purpose::Work, Some(Duration::from_secs(10)));
    budget.refused(Purpose::Work, Some(Duration::from_secs(3)));
    advance(Duration::from_secs(4)).await;
    assert!(
        matches!(budget.spend(Purpose::Work, 1, None).await, Err(ForgeError::Limited(wait)) if wait.as_secs() == 6)
    );
    advance(Duration::from_secs(6)).await;
    assert!(budget.spend(Purpose::Work, 1, None).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn the_pause_doubles_with_each_refusal_that_names_no_time_until_a_request_is_accepted() {
    let budget = Budget::default();
    for minutes in [1, 2, 4, 8, 16, 32, 32] {
        let pause = Duration::from_mins(minutes);
        // The second request was already under way.
        assert_eq!([budget.refused(Purpose::Work, None), budget.refused(Purpose::Work, None)], [pause; 2]);
        advance(pause).await;
    }
    budget.accepted(Purpose::Work, None, true);
    assert_eq!(budget.refused(Purpose::Work, None), Duration::from_mins(1));
}

#[tokio::test(start_paused = true)]
async fn refused_content_waits_longer_and_longer_while_other_requests_go_on() {
    let budget = Budget::default();
    for _ in 0..2 {
        assert_eq!(budget.refused(Purpose::Content, None), Duration::from_mins(1));
        advance(Duration::from_mins(1)).await;
        drop(budget.spend(Purpose::Work, 5, Some(900)).await.unwrap());
        budget.accepted(Purpose::Work, None, true);
    }
    let blocked = budget.spend(Purpose::Content, 5, Some(900)).await;
    assert!(matches!(blocked, Err(ForgeError::Limited(wait)) if wait.as_secs() == 60));
}

#[tokio::test(start_paused = true)]
async fn content_keeps_to_80_requests_a_minute_and_after_a_refusal_to_500_an_hour() {
    let budget = Budget::default();
    let start = Instant::now();
    for sent in 0..501 {
        drop(budget.spend(Purpose::Content, 5, Some(900)).await.unwrap());
        assert_eq!(start.elapsed().as_secs(), sent / 80 * 65);
    }
    advance(budget.refused(Purpose::Content, None)).await;
    drop(budget.spend(Purpose::Work, 5, Some(900)).await.unwrap());
    let Err(ForgeError::Limited(wait)) = budget.spend(Purpose::Content, 5, Some(900)).await else {
        panic!("it is sent")
    };
    advance(wait).await;
    assert_eq!(start.elapsed().as_secs(), 3605);
    assert!(budget.spend(Purpose::Content, 5, Some(900)).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn polls_pause_while_two_thirds_of_the_points_are_spent() {
    let budget = Budget::default();
    drop(budget.spend(Purpose::Work, 600, Some(900)).await.unwrap());
    assert_eq!(budget.poll_pause(900), Duration::ZERO);
    drop(budget.spend(Purpose::Work, 5, Some(900)).await.unwrap());
    assert_eq!(budget.poll_pause(900), Duration::from_secs(65));
}

#[tokio::test(start_paused = true)]
async fn polls_that_always_count_leave_room_for_a_request_every_second() {
    let budget = Budget::default();
    let mut quota = Quota { limit: 5000, remaining: 5000, resets_at: Instant::now() + Duration::from_hours(1) };
    let mut polls = 0;
    for _ in 0..3600 {
        quota.remaining -= 1;
        budget.accepted(Purpose::Work, Some(quota), true);
        while budget.poll_pause(900).is_zero() {
            assert!(quota.remaining > 1000, "a poll takes from the reserve");
            quota.remaining -= 1;
            polls += 1;
            budget.accepted(Purpose::Poll, Some(quota), true);
        }
        advance(Duration::from_secs(1)).await;
    }
    assert!(polls > 500 && quota.remaining > 0, "{polls} polls leave {}", quota.remaining);
    assert_eq!(budget.poll_pause(900), Duration::ZERO);
}

#[test]
fn a_response_stays_cached_for_as_long_as_it_is_used() {
    let mut responses = Responses::default();
    for number in 0..5000 {
        responses.insert(number.to_string(), Arc::new(Kept { etag: number.into(), value: Box::new(()) }));
        assert!(responses.get("0").is_some());
    }
    assert_eq!(["1", "4000"].map(|path| responses.get(path).is_some()), [false, true]);
}

#[test]
fn only_the_same_account_on_the_same_host_shares_a_budget() {
    let budgets = Budgets::default();
    let first = budgets.of("host", "ada");
    let others = [budgets.of("host", "bob"), budgets.of("other", "ada"), budgets.of("host", "ada")];
    assert_eq!(others.map(|other| Arc::ptr_eq(&first, &other)), [false, false, true]);
}

#[test]
fn the_polls_of_an_account_are_stretched_until_they_use_two_thirds_of_its_limit() {
    let budget = Arc::new(Budget::default());
    let (first, second) = (budget.poller(), budget.poller());
    let wanted = Duration::from_secs(2);
    assert_eq!(first.interval(wanted, 1, 90), wanted);
    assert_eq!(first.interval(wanted, 4, 90), 2 * wanted);
    assert_eq!(second.interval(wanted, 6, 90), 5 * wanted);
    drop(first);
    assert_eq!(second.interval(wanted, 6, 90), 3 * wanted);
}

fn hint(event: &str, body: &Value) -> Option<Hint> {
    Hint::read(event, body.to_string().as_bytes()).unwrap()
}

fn moved(name: &str, after: Option<&str>) -> Hint {
    Hint::Ref { name: name.to_owned(), after: after.map(str::to_owned) }
}

#[test]
fn a_push_names_its_branch_or_tag_and_a_valid_commit() {
    let commit = "a".repeat(40);
    let push = |name: &str, after: &str| hint("push", &json!({ "ref": name, "after": after }));
    assert_eq!(push("refs/heads/a", &commit), Some(moved("refs/heads/a", Some(&commit))));
    assert_eq!(push("refs/tags/a", &"0".repeat(40)), Some(moved("refs/tags/a", None)));
    assert_eq!(push("refs/heads/a", "--all"), Some(moved("refs/heads/a", None)));
    assert_eq!(push("refs/notes/a", &commit), None);
    assert_eq!(hint("issues", &json!({})), None);
}

#[test]
fn a_deletion_gets_the_full_name_of_its_ref() {
    for (name, kind, full) in
        [("a", "tag", "refs/tags/a"), ("a", "branch", "refs/heads/a"), ("refs/tags/a", "", "refs/tags/a")]
    {
        assert_eq!(hint("delete", &json!({ "ref": name, "ref_type": kind })), Some(moved(full, None)));
    }
}

#[test]
fn an_edited_pull_request_matters_only_with_a_new_base() {
    for (action, changes, matters) in [
        ("opened", json!({}), true),
        ("synchronized", json!({}), true),
        ("labeled", json!({ "base": {} }), false),
        ("edited", json!({ "title": {} }), false),
        ("edited", json!({ "base": {} }), true),
        ("edited", json!({ "ref": {} }), true),
    ] {
        let body = json!({ "action": action, "number": 7, "changes": changes });
        assert_eq!(hint("pull_request", &body), matters.then_some(Hint::Pull(7)), "{body}");
    }
}

#[test]
fn a_merge_group_names_a_commit_only_when_it_requests_checks() {
    let commit = "a".repeat(40);
    for (action, sha, after) in
        [("checks_requested", &*commit, Some(&*commit)), ("destroyed", &commit, None), ("checks_requested", "x", None)]
    {
        let body = json!({ "action": action, "merge_group": { "head_ref": "queue/a", "head_sha": sha } });
        assert_eq!(hint("merge_group", &body), Some(moved("refs/heads/queue/a", after)));
    }
}

#[test]
fn a_signature_fits_only_its_secret_and_its_body() {
    let valid = signature("secret", b"body");
    let given = [&valid, &signature("other", b"body"), &signature("secret", b"other"), &valid["sha256=".len()..], ""];
    let secret = SecretValue("secret".to_owned());
    assert_eq!(given.map(|given| is_signed(&secret, given.as_bytes(), b"body")), [true, false, false, false, false]);
}

#[test]
fn a_text_is_cut_by_characters_and_the_ellipsis_counts() {
    assert_eq!(["äö", "äöü", "äöüß"].map(|text| cut(text, 3)), ["äö", "äöü", "äö…"]);
}
