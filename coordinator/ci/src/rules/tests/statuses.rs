//! How the status that a commit shows is named, and what the statuses of steps inherit.

use longshore_documents::repositories::CommitState::{Failed, Passed, Running, Skipped};
use longshore_documents::repositories::Status;

use super::{Claims, claim};

#[test]
fn each_switch_to_another_ref_makes_a_new_check_and_a_disagreement_names_the_ref() {
    let mut claims = Claims::default();
    for (reference, state, key, description) in [
        ("a", Running, "key", "Text"),
        ("a", Passed, "key", "Text"),
        ("b", Running, "key/1", "Text (b)"),
        ("b", Passed, "key/1", "Text"),
        ("a", Failed, "key/2", "Text (a)"),
    ] {
        let status = Status { key: "key".to_owned(), description: "Text".to_owned(), ..claim(reference, 1, state) };
        let shown = claims.add(status);
        assert_eq!((&*shown.key, &*shown.description), (key, description), "{reference} {state:?}");
    }
}

#[test]
fn the_worst_of_very_many_claims_is_kept() {
    let mut claims = Claims::default();
    claims.add(claim("first", 1, Failed));
    for n in 0..40 {
        assert_eq!(claims.add(claim(&n.to_string(), 1, Passed)).state, Failed);
    }
    assert_eq!(claims.references().count(), 32);
}

#[test]
fn a_closed_fork_and_an_error_without_a_run_leave_no_verdict() {
    for abandoned in [claim("fork into main", 1, Failed), Status { run: None, ..claim("old", 1, Failed) }] {
        let mut claims = Claims::default();
        claims.add(claim("main", 1, Running));
        claims.add(abandoned.clone());
        claims.abandon(&abandoned.origin.reference);
        assert_eq!(claims.references().collect::<Vec<_>>(), ["main"]);
    }
}

#[test]
fn a_step_inherits_the_state_of_its_file_until_the_new_run_reports_on_it() {
    let mut claims = Claims::default();
    claims.add(claim("main", 2, Failed).for_step(&"test".into()));
    let other_file = Status { context: "longshore/c".to_owned(), ..claim("main", 3, Running) };
    for unrelated in [claim("main", 1, Running), claim("main", 2, Running), claim("other", 3, Running), other_file] {
        assert!(claims.inherit(&unrelated).is_none(), "{unrelated:?}");
    }

    let running = claim("main", 3, Running);
    let retried = Status { key: "retried".to_owned(), ..running.clone() };
    let passed = Status { state: Passed, ..retried.clone() };
    for (file, state) in [(running, Running), (retried, Running), (passed, Skipped)] {
        let inherited = claims.inherit(&file).unwrap();
        assert_eq!((&*inherited.context, inherited.state), ("longshore/ci (push) / test", state));
        claims.add(inherited);
        assert!(claims.inherit(&file).is_none(), "an unchanged status is not sent again");
    }
}
