//! Runs 300 schedules with every `make test`. `make test-sim` runs a hundred thousand.

use longshore_sim::plan::FIRST_HISTORY;
use longshore_sim::runner::run_all;

/// Without optimisation, a schedule takes a tenth of a second.
const SCHEDULES: u64 = 300;
/// Fewer repository histories are simulated, because each contains several runs and takes correspondingly longer.
const HISTORIES: u64 = 50;
/// The first seed, chosen far from the seeds of `make test-sim`. The rarest faults strike in about one schedule of a
/// hundred, so not every range of seeds has them all.
const FIRST: u64 = 1_000_150;

#[test]
fn every_promise_holds_under_every_schedule_of_faults() {
    check(FIRST, SCHEDULES);
}

/// In this schedule, a frozen leader wakes up and is asked for a sandbox that its successor has created.
#[test]
fn a_replaced_leader_does_not_report_a_live_sandbox_as_missing() {
    if let Some(failed) = run_all(40_934, 1).failed.first() {
        panic!("{}", failed.explain());
    }
}

#[test]
fn a_commit_is_green_only_if_a_fresh_clone_passes() {
    check(FIRST_HISTORY + FIRST, HISTORIES);
}

fn check(first: u64, schedules: u64) {
    let total = run_all(first, schedules);
    for failed in &total.failed {
        println!("{}", failed.explain());
    }
    let failed: Vec<u64> = total.failed.iter().map(|failed| failed.seed).collect();
    assert!(failed.is_empty(), "seeds {failed:?} fail");
    assert_eq!(total.twice, schedules / 50, "every 50th schedule has the same trace when it runs again");
    let missing: Vec<_> = total.kinds().filter(|(_, count)| *count == 0).collect();
    assert!(missing.is_empty(), "faults that never struck: {missing:?}");
}
