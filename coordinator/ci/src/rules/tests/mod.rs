#![allow(clippy::disallowed_methods, reason = "a new trigger reads the clock")]

mod conclusions;
mod evidence;
mod statuses;

use longshore_documents::repositories::{CommitState, Status, Tip};
use longshore_pipeline::{EventName, Schedule};
use longshore_protocol::RunId;
use longshore_wire::repositories::Timer;
use longshore_wire::repositories::trigger::{Trigger, TriggerState};

use super::claims::Claims;
use super::event::{self, Conclusion, Decision, Facts, FileResult};
use super::refs::{self, Gone};
use super::{pulls, schedule};
use crate::files::File;

const HOUR: u64 = 60 * 60 * 1000;

fn push(branch: &str) -> Trigger {
    Trigger::new(EventName::Push, format!("refs/heads/{branch}"), "c".to_owned())
}

fn pull(author: &str, is_on_own_branch: bool) -> Trigger {
    let author_may_write = author == "writer";
    let author_is_known = author_may_write;
    let facts = pulls::Facts {
        number: 1,
        author,
        branch: "main",
        base: "next",
        is_on_own_branch,
        author_may_write,
        author_is_known,
    };
    Trigger {
        pull: Some(pulls::judge(&facts)),
        ..Trigger::new(EventName::PullRequest, Tip::of_pull(1), "c".to_owned())
    }
}

/// The decision for an event that changes only the README, when the pipeline file has `paths: [src]`.
fn decided(trigger: &Trigger, is_in_doubt: bool, base: &str) -> &'static str {
    let text =
        "{name: p, on: {push: {paths: [src]}, pull_request: {paths: [src]}}, steps: [{name: a, image: i, run: x}]}";
    let facts = Facts {
        message: String::new(),
        files: vec![File::read("ci.yaml".to_owned(), Ok(text.to_owned()))],
        in_doubt: is_in_doubt.then(|| "ci.yaml".to_owned()).into_iter().collect(),
        tip: Some(Tip { base: Some(base.to_owned()), ..Tip::new(&trigger.reference, "c") }),
    };
    match event::decide(trigger, &event::describe("r", trigger, Some(vec!["README".to_owned()])), facts) {
        Decision::Plan(_) => "planned",
        Decision::Conclude(Conclusion::Waiting(_)) => "waiting",
        Decision::Conclude(_) => "nothing",
    }
}

#[test]
fn the_paths_of_a_file_hide_neither_a_failure_nor_a_pull_request() {
    assert_eq!(decided(&push("main"), false, ""), "nothing");
    assert_eq!(decided(&push("main"), true, ""), "planned");
    assert_eq!(decided(&pull("writer", true), false, "next"), "planned");
}

#[test]
fn a_first_pull_request_waits_unless_its_base_has_changed_meanwhile() {
    assert_eq!(decided(&pull("new", false), false, "next"), "waiting");
    assert_eq!(decided(&pull("new", false), false, "other"), "nothing");
}

#[test]
fn trust_needs_a_writer_and_a_branch_of_the_repository() {
    let cases = [("writer", true), ("dependabot[bot]", true), ("reader", true), ("writer", false), ("x[bot]", false)];
    assert_eq!(cases.map(|(author, own)| pull(author, own).is_fork()), [false, true, true, true, true]);
    assert_eq!(pull("reader", true).branch(), Some("reader:main"));
    assert_eq!(
        ["dependabot/npm/a", "dependabot-npm-a", "fix"].map(|it| push(it).is_dependabots()),
        [true, true, false]
    );
}

#[test]
fn a_merge_queue_names_its_pull_request() {
    let pull = pulls::in_merge_queue("refs/heads/gh-readonly-queue/release/1/pr-104-929f82").unwrap();
    assert_eq!((pull.number, pull.base.as_str()), (104, "release/1"));
    assert_eq!(pulls::in_merge_queue("refs/heads/pr-104-929f82"), None);
}

#[test]
fn a_refused_fork_can_be_approved_until_it_moves_on() {
    let mut trigger = pull("new", false);
    let refused = Conclusion::Planned(vec![("ci.yaml".to_owned(), FileResult::Refused("no".to_owned()))]);
    assert_eq!(event::conclude("r", &mut trigger, refused)[0].state, CommitState::Failed);
    assert!(trigger.refused && trigger.state == TriggerState::Done);
    assert!(event::conclude("r", &mut trigger, Conclusion::Withdrawn).is_empty());
    assert!(!trigger.refused && trigger.started[0].messages == "no");
}

fn claim(reference: &str, order: u64, state: CommitState) -> Status {
    let mut status = Status::of_file("r", &Trigger { order, ..push("main") }, "ci.yaml", state, "");
    reference.clone_into(&mut status.origin.reference);
    status.origin.is_stranger = reference.starts_with("fork");
    status.origin.base = reference.split_once(" into ").map(|(_, base)| base.to_owned());
    status.run = (state != CommitState::Waiting).then(RunId::new);
    status
}

#[test]
fn a_commit_shows_the_worst_claim_that_counts() {
    use CommitState::{Cancelled, Failed, Passed, Running, Skipped, Waiting};
    for (first, second, shown) in [
        (("main", 1, Failed), ("new", 2, Passed), Failed),
        (("main", 1, Running), ("new", 2, Passed), Running),
        (("main", 1, Cancelled), ("new", 2, Passed), Cancelled),
        (("main", 1, Failed), ("main", 1, Passed), Passed),
        (("pull", 2, Failed), ("pull", 1, Passed), Failed),
        (("pull", 1, Failed), ("fork", 2, Passed), Failed),
        (("pull", 1, Passed), ("fork", 2, Failed), Passed),
        (("pull", 1, Skipped), ("fork", 2, Failed), Failed),
        (("pull", 1, Passed), ("fork into main", 2, Failed), Failed),
        (("pull", 1, Passed), ("fork into main", 2, Waiting), Passed),
        (("fork-a", 1, Passed), ("fork-b into main", 2, Waiting), Waiting),
        (("fork-a", 1, Failed), ("fork-b", 2, Passed), Failed),
        (("fork-a", 1, Passed), ("fork-b", 2, Waiting), Passed),
    ] {
        let mut claims = Claims::default();
        claims.add(claim(first.0, first.1, first.2));
        assert_eq!(claims.add(claim(second.0, second.1, second.2)).state, shown, "{first:?}, then {second:?}");
    }
}

#[test]
fn only_the_verdict_of_a_deleted_branch_stays() {
    for (state, shown) in [(CommitState::Failed, CommitState::Failed), (CommitState::Cancelled, CommitState::Passed)] {
        let mut claims = Claims::default();
        claims.add(claim("old", 1, state));
        claims.abandon("old");
        assert_eq!(claims.add(claim("new", 2, CommitState::Passed)).state, shown);
    }
}

#[test]
fn refs_that_vanish_together_start_nothing_when_they_return() {
    let tips = Tip::by_name(["refs/heads/main", "refs/tags/v1", "refs/pull/1/head"].map(|it| Tip::new(it, "c")).into());
    let only_main = [("refs/heads/main".to_owned(), "c".to_owned())].into();
    assert_eq!(refs::gone(&tips, &only_main), Gone::Deleted("refs/tags/v1".to_owned()));
    let Gone::Missing(missing) = refs::gone(&tips, &[].into()) else { panic!("an empty remote deletes nothing") };
    assert_eq!(missing.len(), 2);
    assert_eq!(["c", "d"].map(|object| refs::next_object(missing.last(), object, None)), [None, Some("d")]);
}

#[test]
fn a_schedule_recovers_from_a_wrong_clock_and_ignores_a_small_step_back() {
    let now = 500_000 * HOUR;
    let schedule = Schedule { cron: "0 * * * *".to_owned(), timezone: "UTC".to_owned() };
    let mut timer = Timer { schedule, due_at_ms: Some(now) };
    assert!(schedule::advance(&mut timer, now + 1));
    assert!(!schedule::advance(&mut timer, now - 5_000) && !schedule::advance(&mut timer, now + 1));
    assert!(schedule::advance(&mut timer, now + 365 * 24 * HOUR));
    assert!(!schedule::advance(&mut timer, now + 60_000));
    assert_eq!(timer.due_at_ms, Some(now + HOUR));
}

#[test]
fn a_schedule_is_reset_only_if_it_is_more_than_an_hour_too_late() {
    let now = 500_000 * HOUR;
    for (hours, after) in [(2, 2), (3, 1)] {
        let schedule = Schedule { cron: "0 * * * *".to_owned(), timezone: "UTC".to_owned() };
        let mut timer = Timer { schedule, due_at_ms: Some(now + hours * HOUR) };
        assert!(!schedule::advance(&mut timer, now));
        assert_eq!(timer.due_at_ms, Some(now + after * HOUR));
    }
}

#[test]
fn dependabot_is_no_fork_on_its_own_branches() {
    for (author, is_on_own_branch, is_fork) in
        [("dependabot[bot]", true, false), ("dependabot[bot]", false, true), ("eve", true, true)]
    {
        let facts = pulls::Facts {
            number: 1,
            author,
            branch: "dependabot/npm/a",
            base: "main",
            is_on_own_branch,
            author_may_write: false,
            author_is_known: false,
        };
        let pull = pulls::judge(&facts);
        assert_eq!((pull.fork, pull.needs_approval), (is_fork, is_fork), "{author}");
    }
}
