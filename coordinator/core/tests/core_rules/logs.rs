//! Tests when a log counts as complete, how the core requests missing output (P14), and how it tells workers how much
//! is stored (P15).

use longshore_core::journal::{Entry, Input, LogGap};
use longshore_protocol::control::Control;
use longshore_protocol::event::{AttemptId, Event};
use longshore_protocol::output::{Offsets, STORED_EVERY_BYTES};
use longshore_protocol::{Outcome, RunId};

use crate::harness::{
    ReadDecision, TestCore, cancel_at_once, claim, finished_record, finished_with_output, running, step, to,
};

fn stdout(bytes: u64) -> Offsets {
    Offsets { stdout: bytes, stderr: 0 }
}

/// The store has this much of an attempt's output. Returns the commands to workers.
fn store(core: &mut TestCore, claim: &AttemptId, bytes: u64) -> Vec<(String, Control)> {
    core.input(&Input::Stored { claim: claim.clone(), offsets: stdout(bytes) }).commands()
}

/// Asks worker `a` for all output after what is stored.
fn resend(claim: &AttemptId, stored: u64) -> (String, Control) {
    to("a", Control::Resend { claim: claim.clone(), stored: stdout(stored) })
}

/// Worker `a`, and an attempt that it has claimed.
fn with_claimed_attempt() -> (TestCore, RunId, AttemptId) {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s")]);
    let s = claim(run, "s", 1);
    core.accept("a", &s);
    (core, run, s)
}

/// Like `with_claimed_attempt`, but the attempt has passed with ten bytes of output, none of which is stored yet.
fn with_incomplete_log() -> (TestCore, RunId, AttemptId) {
    let (mut core, run, s) = with_claimed_attempt();
    let end = core.event("a", Event::Finished(finished_with_output(&s, Outcome::Passed, 10)));
    assert!(end.has("run_settled") && !end.has("log_closed"), "a run settles without waiting for its logs");
    (core, run, s)
}

/// What is missing of the log that was closed.
fn gap(entries: &[Entry]) -> Option<LogGap> {
    entries.iter().find_map(|entry| match entry {
        Entry::LogClosed { gap, .. } => Some(*gap),
        _ => None,
    })
}

#[test]
fn p14_a_log_is_closed_when_every_byte_is_stored_and_its_worker_may_delete_the_spool() {
    let (mut core, run, s) = with_incomplete_log();
    assert_eq!(core.open_logs(), std::slice::from_ref(&s));
    let part = core.input(&Input::Stored { claim: s.clone(), offsets: stdout(9) });
    assert_eq!((part.entries.len(), part.effects.len(), core.is_done(run)), (0, 0, false));
    let rest = core.input(&Input::Stored { claim: s.clone(), offsets: stdout(10) });
    assert_eq!(gap(&rest.entries), Some(LogGap::None));
    assert_eq!(rest.commands(), [to("a", Control::Settled { claim: s })]);
    assert!(core.is_done(run) && core.open_logs().is_empty());
    core.forget(run);
    assert_eq!(core.run_view(run), None);
}

#[test]
fn p14_missing_output_is_requested_after_ten_ticks_without_progress_and_again_after_ten_more() {
    let (mut core, _, s) = with_incomplete_log();
    core.ticks(5);
    store(&mut core, &s, 4);
    assert_eq!(core.ticks(9).commands(), []);
    assert_eq!(core.ticks(1).commands(), [resend(&s, 4)]);
    core.heartbeat("a", vec![finished_record(finished_with_output(&s, Outcome::Passed, 10))]);
    assert_eq!(core.ticks(9).commands(), []);
    assert_eq!(core.ticks(1).commands(), [resend(&s, 4)]);
}

#[test]
fn p14_each_gap_is_requested_once_and_again_after_ten_ticks() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s")]);
    let s = claim(run, "s", 1);
    let report_gap =
        |core: &mut TestCore, stored| core.input(&Input::Gap { claim: s.clone(), stored: stdout(stored) }).commands();
    assert_eq!(report_gap(&mut core, 0), [], "the attempt has no owner");
    core.accept("a", &s);
    assert_eq!(report_gap(&mut core, 3), [resend(&s, 3)]);
    assert_eq!(report_gap(&mut core, 3), []);
    assert_eq!(report_gap(&mut core, 7), [resend(&s, 7)], "this is the next gap");
    core.ticks(10);
    assert_eq!(report_gap(&mut core, 7), [resend(&s, 7)], "the worker did not answer");
}

#[test]
fn p14_the_log_of_a_lost_worker_is_closed_with_its_gap() {
    let (mut core, _, s) = with_incomplete_log();
    store(&mut core, &s, 4);
    assert_eq!(gap(&core.ticks(30).entries), Some(LogGap::Bytes { missing: stdout(6) }));

    let (mut core, ..) = with_claimed_attempt();
    assert_eq!(gap(&core.ticks(30).entries), Some(LogGap::EndUnknown));
}

#[test]
fn p14_the_end_of_a_log_is_unknown_if_its_worker_reports_less_than_is_stored() {
    let (mut core, run, s) = with_incomplete_log();
    let closed = core.input(&Input::Stored { claim: s.clone(), offsets: stdout(11) });
    assert_eq!(gap(&closed.entries), Some(LogGap::EndUnknown));
    assert_eq!(closed.commands(), [to("a", Control::Settled { claim: s })]);
    assert_eq!(core.run_view(run).unwrap().steps[0].attempts[0].output, None);
}

#[test]
fn p14_the_end_of_a_log_is_unknown_if_a_lost_worker_reported_less_of_one_stream_than_is_stored() {
    let (mut core, _, s) = with_incomplete_log();
    core.input(&Input::Stored { claim: s, offsets: Offsets { stdout: 4, stderr: 1 } });
    assert_eq!(gap(&core.ticks(30).entries), Some(LogGap::EndUnknown));
}

#[test]
fn p14_the_end_of_a_log_is_unknown_if_its_worker_says_so() {
    let (mut core, run, s) = with_claimed_attempt();
    let mut finished = finished_with_output(&s, Outcome::Passed, 10);
    finished.result.end_unknown = true;
    assert_eq!(gap(&core.event("a", Event::Finished(finished)).entries), None, "the worker still has ten bytes");
    let closed = core.input(&Input::Stored { claim: s, offsets: stdout(10) });
    assert_eq!(gap(&closed.entries), Some(LogGap::EndUnknown));
    assert_eq!(core.run_view(run).unwrap().steps[0].attempts[0].output, None);
}

#[test]
fn p14_a_log_is_closed_with_its_gap_if_the_worker_no_longer_has_the_spool() {
    let (mut core, ..) = with_incomplete_log();
    assert_eq!(gap(&core.heartbeat("a", Vec::new()).entries), Some(LogGap::Bytes { missing: stdout(10) }));
}

#[test]
fn p14_a_restarted_coordinator_requests_the_output_that_its_store_lacks() {
    let (mut core, _, s) = with_incomplete_log();
    core.restart();
    assert_eq!(core.open_logs(), std::slice::from_ref(&s));
    store(&mut core, &s, 8);
    assert_eq!(core.ticks(19).commands(), [resend(&s, 8)]);
}

#[test]
fn p14_a_settled_attempt_that_runs_again_is_cancelled_and_not_abandoned_so_that_its_files_stay() {
    let (mut core, _, s) = with_incomplete_log();
    store(&mut core, &s, 10);
    assert_eq!(core.heartbeat("a", vec![running(&s)]).commands(), [cancel_at_once("a", &s)]);
}

#[test]
fn p15_a_worker_is_told_how_much_is_stored_at_intervals_and_after_each_restart() {
    let (mut core, _, s) = with_claimed_attempt();
    let stored = |bytes| to("a", Control::Stored { claim: s.clone(), stored: stdout(bytes) });
    let every = STORED_EVERY_BYTES;
    assert_eq!(store(&mut core, &s, every - 1), []);
    assert_eq!(store(&mut core, &s, every), [stored(every)]);
    assert_eq!(store(&mut core, &s, every + 5), []);
    // The worker resends output that is already stored, so the core's acknowledgement may have been lost. The core
    // repeats it at most once per tick.
    assert_eq!(store(&mut core, &s, 5), []);
    core.ticks(1);
    assert_eq!(store(&mut core, &s, 5), [stored(every + 5)]);
    assert_eq!(store(&mut core, &s, 5), []);
    assert_eq!(store(&mut core, &s, 3 * every), [stored(3 * every)], "one command for two intervals");
    // A restarted coordinator does not know what it told the worker.
    core.restart();
    assert_eq!(store(&mut core, &s, 3 * every), [stored(3 * every)]);
    // A restarted worker does not know how much output is stored, so the core tells it at once.
    assert_eq!(store(&mut core, &s, 3 * every + 7), []);
    assert!(core.restart_worker("a", vec![running(&s)]).commands().contains(&stored(3 * every + 7)));
}
