//! Runs 300 schedules with every `make test`. `make test-sim` runs 5,000.

use longshore_sim::plan::{Act, AgentPlan, FIRST_HISTORY, Fault, Image, Noise, Plan, StorageFault};
use longshore_sim::runner::{run_all, temp_dir};
use longshore_sim::schedule;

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

/// The successor of a frozen leader creates a sandbox and is killed, so the client asks the old leader as it wakes up.
/// The seed decides which coordinator leads first, and whether the request comes before its next transaction.
#[test]
fn a_replaced_leader_does_not_report_a_live_sandbox_as_missing() {
    for seed in 0..20 {
        let plan = Plan {
            seed,
            runs: Vec::new(),
            agents: vec![AgentPlan { begins_ms: 13_000, acts: vec![Act::Run { lines: 1, ms: 5_000 }], kills: true }],
            history: Vec::new(),
            coordinators: 2,
            workers: vec![2],
            image: Image::InRegistry,
            noise: Noise::default(),
            faults: vec![
                (2_000, Fault::FreezeCoordinator { which: 1, ms: 16_000 }),
                (16_000, Fault::KillCoordinator { which: 0, ms: 3_000 }),
            ],
        };
        let violations = schedule::run(&plan, temp_dir().path(), false).violations;
        assert!(violations.is_empty(), "seed {seed}: {violations:?}");
    }
}

/// The next leader finds a sandbox whose timeout seems to be an hour away.
#[test]
fn a_sandbox_times_out_although_the_clock_was_set_back_between_two_leaders() {
    let plan = Plan {
        seed: 0,
        runs: Vec::new(),
        agents: vec![AgentPlan { begins_ms: 3_000, acts: Vec::new(), kills: false }],
        history: Vec::new(),
        coordinators: 1,
        workers: vec![2],
        image: Image::InRegistry,
        noise: Noise::default(),
        faults: vec![
            (8_000, Fault::KillCoordinator { which: 0, ms: 3_000 }),
            (9_000, Fault::ClockOfCoordinator { which: 0, by_ms: -3_600_000 }),
            (20_000, Fault::ClockOfCoordinator { which: 0, by_ms: 3_600_000 }),
        ],
    };
    let violations = schedule::run(&plan, temp_dir().path(), false).violations;
    assert!(violations.is_empty(), "{violations:?}");
}

/// Random faults seldom strike between the steps of a row, so these schedules lose snapshots and hosts all the time.
#[test]
fn p32_rows_restart_when_their_files_are_lost() {
    let has_two_steps = |plan: &Plan| plan.runs.iter().any(|run| run.rows.as_ref().is_some_and(|rows| rows.has_check));
    let mut restarts = 0;
    for mut plan in (FIRST..).map(Plan::from_seed).filter(has_two_steps).take(30) {
        let begins_ms = plan.runs[0].submitted_ms;
        plan.faults.extend((1..=60).map(|n| {
            let which = n % plan.workers.len();
            let removal = Fault::Storage { which, fault: StorageFault::RemoveSnapshot { nth: n % 3 } };
            (begins_ms + 150 * n as u64, if n == 30 { Fault::CrashHost { which, ms: 40_000 } } else { removal })
        }));
        plan.faults.sort_by_key(|(ms, _)| *ms);
        let report = schedule::run(&plan, temp_dir().path(), false);
        assert!(report.violations.is_empty(), "{plan}: {:?}", report.violations);
        restarts += report.faults.get("row restarted").copied().unwrap_or(0);
    }
    assert!(restarts > 0, "no row was restarted");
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
