//! The rules of this folder that need no server. The clients are tested in `tests/repositories/forges`.

use std::sync::Arc;
use std::time::Duration;

use longshore_fake_forge::signature;
use longshore_protocol::secret::SecretValue;
use serde_json::{Value, json};
use tokio::time::{Instant, advance, timeout};

use super::budget::{Budget, Budgets};
use super::text::cut;
use super::{ForgeError, Hint, is_signed};

#[tokio::test(start_paused = true)]
async fn a_request_waits_until_its_points_fit_into_the_minute() {
    let budget = Budget::default();
    let start = Instant::now();
    let mut sent_at = Vec::new();
    for points in [5, 4, 1, 1, 4, 5] {
        drop(budget.spend(points, Some(10)).await.unwrap());
        sent_at.push(start.elapsed().as_secs());
        advance(Duration::from_secs(1)).await;
    }
    assert_eq!(sent_at, [0, 1, 2, 65, 66, 67]);
}

#[tokio::test(start_paused = true)]
async fn at_most_32_requests_are_under_way() {
    let budget = Budget::default();
    let mut permits = Vec::new();
    while let Ok(permit) = timeout(Duration::from_secs(1), budget.spend(1, None)).await {
        permits.push(permit.unwrap());
    }
    assert_eq!(permits.len(), 32);
}

#[tokio::test(start_paused = true)]
async fn the_longest_pause_that_the_host_has_asked_for_holds() {
    let budget = Budget::default();
    budget.pause(Duration::from_secs(10));
    budget.pause(Duration::from_secs(3));
    advance(Duration::from_secs(4)).await;
    assert!(matches!(budget.spend(1, None).await, Err(ForgeError::Limited(wait)) if wait.as_secs() == 6));
    advance(Duration::from_secs(6)).await;
    assert!(budget.spend(1, None).await.is_ok());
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
