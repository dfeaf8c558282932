//! Replay of the journal: which entries it rejects, and journals of earlier versions.

use longshore_core::journal::Entry;
use longshore_core::{Core, CoreConfig};
use longshore_protocol::{ExecutionId, Outcome, RunId};
use serde_json::{Value, json};

use crate::harness::{FAILED, ReadDecision, TestCore, child, claim, pipeline, rebuild, step};

#[test]
fn an_entry_that_cannot_follow_the_others_is_rejected_and_changes_nothing() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s"), child("t", "s")]);
    core.run("a", &claim(run, "s", 1), FAILED);
    let mut replayed = core.replayed();
    for (entry, at) in &core.journal {
        // No entry may occur twice.
        let error = replayed.replay(entry, *at).unwrap_err();
        assert!(error.to_string().contains(entry.word()), "{error}");
        assert_eq!(replayed.state(), core.state());
        // Only these two kinds of entry can begin a journal.
        let may_be_first = matches!(entry, Entry::Submitted { .. } | Entry::Joined { .. });
        let mut empty = Core::new(CoreConfig::default());
        assert_eq!(empty.replay(entry, *at).is_ok(), may_be_first, "{entry:?}");
    }
}

/// A journal of version 0.1.0, which did not park containers. Of a chain of two steps, the parent has passed, and
/// worker `a` has claimed the child.
fn journal_of_0_1_0(run: RunId) -> Vec<Entry> {
    let s = claim(run, "s", 1).execution;
    let t = claim(run, "t", 1).execution;
    let snapshot = format!("longshore/a:{}-1", s.to_hex());
    let pipeline = pipeline(vec![step("s"), child("t", "s")]);
    let incarnation = json!({ "start": 1, "nonce": 100 });
    let hello = json!({ "engine": "e", "pool": "default", "slots": 1, "version": "0", "host": "h", "records": [] });
    let passed = json!({
        "kind": "finished", "outcome": { "kind": "passed" }, "cached": false,
        "output": { "stdout": 0, "stderr": 0 }, "snapshot": snapshot,
        "phases": { "prepare_ms": 1, "exec_ms": 1, "snapshot_ms": 1 }
    });
    let own_queue = json!({ "kind": "worker", "name": "a" });
    let pool_queue = json!({ "kind": "pool", "name": "default" });
    let image = json!({ "kind": "image", "reference": "base" });
    let parents_files = json!({ "kind": "snapshot", "id": snapshot });
    let of_attempt = |entry_type: &str, execution: ExecutionId, fields: Value| {
        let mut entry = json!({ "type": entry_type, "run": run, "execution": execution, "attempt": 1 });
        entry.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        entry
    };
    let entries = [
        json!({ "type": "joined", "worker": "a", "incarnation": incarnation, "hello": hello }),
        json!({ "type": "heard", "worker": "a", "incarnation": incarnation, "number": 3 }),
        json!({ "type": "submitted", "run": run, "tenant": "t", "pipeline": pipeline }),
        of_attempt("dispatched", s, json!({ "queue": pool_queue, "base": image })),
        of_attempt("accepted", s, json!({ "worker": "a", "number": 2 })),
        of_attempt("ended", s, json!({ "end": passed })),
        json!({ "type": "settled", "run": run, "execution": s, "outcome": { "kind": "passed" } }),
        of_attempt("dispatched", t, json!({ "queue": own_queue, "base": parents_files })),
        of_attempt("accepted", t, json!({ "worker": "a", "number": 3 })),
    ];
    entries.into_iter().map(|entry| serde_json::from_value(entry).unwrap()).collect()
}

/// A core that has started from the journal that `journal_of_0_1_0` returns.
fn core_of_0_1_0(run: RunId) -> TestCore {
    let entries = journal_of_0_1_0(run);
    let mut core = TestCore::from_journal(entries.into_iter().map(|entry| (entry, 1)).collect());
    core.resume_worker("a", "e", 1, 3);
    core
}

#[test]
fn a_run_in_a_journal_of_0_1_0_continues() {
    let run = RunId::new();
    let mut core = core_of_0_1_0(run);
    let end = core.finish("a", &claim(run, "t", 1), Outcome::Passed);
    assert!(end.has("run_settled") && end.has("snapshot_dropped"));
}

#[test]
fn p20_the_lost_snapshot_of_a_journal_of_0_1_0_is_rebuilt() {
    let run = RunId::new();
    let mut core = core_of_0_1_0(run);
    let lost = core.files_not_found("a", &claim(run, "t", 1));
    assert_eq!(lost.entry_types()[2..5], ["left_lost", "log_closed", "retried"]);
    assert_eq!(lost.dispatched(), [rebuild(run, "s", 1, 1)]);
}
