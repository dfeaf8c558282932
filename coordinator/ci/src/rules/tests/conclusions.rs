//! Which commits an event introduces, which files it selects, and how its end is recorded.

use std::collections::BTreeSet;

use longshore_documents::repositories::CommitState;
use longshore_pipeline::EventName;
use longshore_wire::repositories::trigger::{Trigger, TriggerState};

use super::{Conclusion, Decision, Facts, File, FileResult, event, pull, push};

fn after(before: &str, trigger: Trigger) -> Trigger {
    Trigger { before: Some(before.to_owned()), ..trigger }
}

fn tag() -> Trigger {
    Trigger { reference: "refs/tags/v1".to_owned(), ..push("") }
}

#[test]
fn an_event_introduces_the_commits_since_its_last_one_or_since_its_merge_base() {
    for (trigger, range) in [
        (after("b", push("main")), Some("b..c")),
        (push("topic"), Some("refs/heads/main...c")),
        (push("main"), None),
        (after("b", tag()), None),
        (Trigger { event: EventName::Manual, ..push("topic") }, None),
        (pull("writer", true), Some("refs/heads/next...c")),
        (pull("new", false), None),
    ] {
        assert_eq!(event::range(&trigger, "main").as_deref(), range, "{trigger:?}");
    }
}

#[test]
fn a_new_branch_without_changes_counts_as_changing_everything() {
    let changed = |trigger| event::describe("r", &trigger, Some(Vec::new())).changed;
    assert_eq!([changed(push("a")), changed(after("b", push("a")))], [None, Some(Vec::new())]);
}

#[test]
fn a_pipeline_sees_dependabot_as_a_fork() {
    let triggers = [push("main"), push("dependabot/a"), pull("writer", true), pull("new", false)];
    assert_eq!(triggers.map(|trigger| event::describe("r", &trigger, None).fork), [false, true, false, true]);
}

#[test]
fn a_skip_mark_does_not_apply_to_a_tag_a_chosen_file_or_a_merge_queue() {
    let manual = Trigger { file: Some("ci.yaml".to_owned()), ..push("main") };
    let triggers = [push("main"), tag(), manual, push("gh-readonly-queue/main/pr-1-a")];
    assert_eq!(triggers.map(|it| event::skip_mark(&it, "Fix [skip ci]")), [Some("[skip ci]"), None, None, None]);
}

#[test]
fn an_event_for_one_file_plans_only_that_file() {
    let trigger = Trigger { event: EventName::Manual, file: Some("b.yaml".to_owned()), ..push("main") };
    let text = "{name: p, on: manual, steps: [{name: a, image: i, run: x}]}";
    let files = ["a.yaml", "b.yaml"].map(|name| File::read(name.to_owned(), Ok(text.to_owned()))).into();
    let facts = Facts { message: String::new(), files, in_doubt: BTreeSet::new(), tip: None };
    let decision = event::decide(&trigger, &event::describe("r", &trigger, None), facts);
    assert!(matches!(decision, Decision::Plan(files) if files.len() == 1 && files[0].name == "b.yaml"));
}

#[test]
fn only_the_refusal_of_a_fork_can_be_approved() {
    let refused = || FileResult::Refused("no".to_owned());
    for (mut trigger, results, can_be_approved) in [
        (pull("new", false), [refused(), refused()], true),
        (pull("new", false), [FileResult::Broken("no".to_owned()), FileResult::Unchanged(Vec::new())], false),
        (push("main"), [refused(), refused()], false),
    ] {
        event::conclude("r", &mut trigger, Conclusion::Planned(results.map(|it| ("ci.yaml".to_owned(), it)).into()));
        assert_eq!((trigger.refused, trigger.reason), (can_be_approved, None));
    }
}

#[test]
fn an_unchanged_file_skips_its_own_status_and_those_of_its_steps() {
    let mut trigger = push("main");
    let unchanged = ("ci.yaml".to_owned(), FileResult::Unchanged(vec!["a".into()]));
    let statuses = event::conclude("r", &mut trigger, Conclusion::Planned(vec![unchanged]));
    let statuses: Vec<_> = statuses.iter().map(|status| (&*status.context, status.state)).collect();
    assert_eq!(
        statuses,
        [("longshore/ci (push) / a", CommitState::Skipped), ("longshore/ci (push)", CommitState::Skipped)]
    );
    assert!(trigger.reason.unwrap().starts_with("the files under `paths` are unchanged"));
}

#[test]
fn a_waiting_event_that_will_not_run_cancels_its_statuses() {
    for (conclusion, description) in [
        (Conclusion::Withdrawn, "Not run: nobody has approved it"),
        (Conclusion::Dismissed("it is gone".to_owned()), "Not run: it is gone"),
    ] {
        let mut trigger = pull("new", false);
        event::conclude("r", &mut trigger, Conclusion::Waiting(vec!["ci.yaml".to_owned()]));
        let statuses = event::conclude("r", &mut trigger, conclusion);
        assert_eq!((statuses[0].state, &*statuses[0].description), (CommitState::Cancelled, description));
        assert!(trigger.state == TriggerState::Done && trigger.reason.is_some() && trigger.started.is_empty());
    }
}
