//! Identical steps run only once. The duplicates, called followers, wait for that result (P26).

use longshore_core::journal::{Entry, Input, LogGap, RunOutcome};
use longshore_protocol::event::Event;
use longshore_protocol::job::Job;
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::output::Offsets;
use longshore_protocol::{Outcome, RunId};

use crate::harness::{
    FAILED, ReadDecision, TestCore, cached, cancel, claim, finished_with_output, image, running, step,
};

/// Sets up a job that is running on worker `a`. An identical step of the returned run is waiting for its result.
fn followed() -> (TestCore, Job, RunId) {
    let mut core = TestCore::with_two_hosts(1);
    let (leader, resolved) = core.submit_resolved(vec![cached(step("s"))]);
    core.accept("a", &claim(leader, "s", 1));
    let follower = follow(&mut core);
    (core, resolved.first_job(), follower)
}

fn follow(core: &mut TestCore) -> RunId {
    let (run, resolved) = core.submit_resolved(vec![cached(step("s"))]);
    assert!(resolved.has("followed") && resolved.jobs().is_empty());
    run
}

#[test]
fn p26_passes_and_exit_codes_are_shared_also_by_a_new_leader() {
    for outcome in [Outcome::Passed, FAILED] {
        let (mut core, job, follower) = followed();
        core.restart();
        assert_eq!(core.logs_to_copy(), [(claim(follower, "s", 1), claim(job.run, "s", 1))]);
        core.run_job("a", &job, outcome.clone(), 0);
        assert_eq!(core.outcome(follower, "s"), Some(outcome));
    }
}

#[test]
fn p26_after_any_other_end_one_follower_runs_and_the_others_follow_it() {
    let (mut core, job, second) = followed();
    let third = follow(&mut core);
    let ended = core.run_job("a", &job, Outcome::TimedOut, 0);
    assert_eq!(ended.jobs().len(), 1);
    core.pass_first("b", &ended);
    assert_eq!([second, third].map(|run| core.run_outcome(run)), [Some(RunOutcome::Passed); 2]);
}

#[test]
fn p26_a_cancelled_follower_is_done_at_once_and_the_command_goes_on() {
    let (mut core, _, follower) = followed();
    assert_eq!(core.cancel(follower).commands(), []);
    assert!(core.is_done(follower));
}

#[test]
fn p26_a_cancelled_leader_settles_at_once_and_its_follower_gets_the_result() {
    let (mut core, job, follower) = followed();
    assert_eq!(core.cancel(job.run).commands(), []);
    assert!(core.run_summary(job.run).unwrap().detached);
    assert_eq!(core.heartbeat("a", vec![running(&claim(job.run, "s", 1))]).commands(), []);
    core.run_job("a", &job, Outcome::Passed, 0);
    assert_eq!(
        [job.run, follower].map(|run| core.run_outcome(run).unwrap()),
        [RunOutcome::Cancelled, RunOutcome::Passed]
    );
    assert!(core.is_done(job.run));
}

#[test]
fn p26_the_command_ends_when_the_last_one_leaves() {
    let (mut core, job, follower) = followed();
    core.cancel(job.run);
    assert_eq!(core.cancel(follower).commands(), [cancel("a", &claim(job.run, "s", 1), CancelledBy::User)]);
}

#[test]
fn p26_a_retry_of_a_cancelled_leader_follows_its_own_command() {
    let (mut core, job, _) = followed();
    core.cancel(job.run);
    assert!(core.retry(job.run, &[]).has("followed"));
    core.run_job("a", &job, Outcome::Passed, 0);
    assert_eq!(core.run_outcome(job.run), Some(RunOutcome::Passed));
}

#[test]
fn p26_the_entries_of_a_follower_replay_without_those_of_its_leader() {
    let (mut core, job, follower) = followed();
    core.run_job("a", &job, Outcome::Passed, 0);
    let own = core.journal.iter().filter(|(entry, _)| entry.run() != Some(job.run)).cloned().collect();
    assert_eq!(TestCore::from_journal(own).run_view(follower), core.run_view(follower));
}

#[test]
fn p26_a_copy_of_a_log_says_how_much_is_missing() {
    let (mut core, job, follower) = followed();
    let mut finished = finished_with_output(&claim(job.run, "s", 1), Outcome::Passed, 10);
    finished.result.image = Some(image());
    core.event("a", Event::Finished(finished));
    assert!(!core.is_done(follower) && core.records.is_empty());
    let copied = core.input(&Input::LogCopied {
        claim: claim(follower, "s", 1),
        stored: Offsets { stdout: 4, stderr: 0 },
        whole: false,
    });
    assert!(matches!(
        copied.entries[..],
        [Entry::LogClosed { gap: LogGap::Bytes { missing: Offsets { stdout: 6, .. } }, .. }]
    ));
}
