//! Timeouts and backoffs keep the time that they have left when the coordinator's clock is set back.

use longshore_core::journal::{Input, RunOutcome};
use longshore_protocol::Outcome;

use crate::harness::{Batch, ReadDecision, TestCore, claim, engine_failure, grouped, names, step};

const YEAR_MS: i64 = 365 * 24 * 3_600_000;

fn jump(core: &mut TestCore, by_ms: i64) {
    core.now = core.now.strict_add_signed(by_ms);
    core.input(&Input::ClockJumped { by_ms });
}

#[test]
fn timeouts_count_the_time_on_each_side_of_every_jump() {
    // The last pair sets the clock back by less than the run's age, so that its times repeat.
    for jumps in [[YEAR_MS, -YEAR_MS], [-YEAR_MS, YEAR_MS], [-YEAR_MS, -YEAR_MS], [7_000, -15_000]] {
        for restarts in [false, true] {
            let mut core = TestCore::new();
            jump(&mut core, 3 * YEAR_MS);
            let (timed, _) = core.submit_file("timeout: 1m\nsteps:\n- {name: s}");
            core.now -= 1;
            let (queued, _) = core.submit_file("steps:\n- {name: s, queue_timeout: 1m}");
            for by_ms in jumps {
                core.now += 20_000;
                jump(&mut core, by_ms);
            }
            if restarts {
                core.restart();
            }
            let due = core.now + 20_000;
            while core.now < due {
                assert_eq!([timed, queued].map(|run| core.run_outcome(run)), [None; 2], "{jumps:?}");
                core.wake();
            }
            assert_eq!(core.now, due, "{jumps:?}");
            assert_eq!(core.run_outcome(timed), Some(RunOutcome::TimedOut));
            assert!(core.outcome_text(queued, "s").contains("queue_timeout"));
        }
    }
}

#[test]
fn a_backoff_ends_on_time_and_a_group_keeps_its_order() {
    for restarts in [false, true] {
        let mut core = TestCore::new();
        core.join("a", "e", 9);
        jump(&mut core, YEAR_MS);
        let (run, _) = core.submit(vec![step("s"), grouped(1, step("t")), grouped(1, step("u"))]);
        core.run("a", &claim(run, "s", 1), engine_failure());
        let left = core.next_wakeup().unwrap() - core.now;
        jump(&mut core, -YEAR_MS);
        if restarts {
            core.restart();
        }
        assert_eq!(core.next_wakeup(), Some(core.now + left));
        assert_eq!(names(&core.wake()), ["s"]);
        core.submit(vec![grouped(1, step("v"))]);
        assert_eq!(names(&core.run("a", &claim(run, "t", 1), Outcome::Passed)), ["u"]);
        assert_eq!(core.run("a", &claim(run, "u", 1), Outcome::Passed).first_job().step.as_str(), "v");
    }
}

#[test]
fn a_cached_result_from_the_future_has_expired() {
    let mut batch = Batch::new();
    for (by_ms, runs) in [(YEAR_MS, 1), (100, 0), (-YEAR_MS, 1)] {
        jump(&mut batch.core, by_ms);
        let run = batch.submit("- {name: s, cache: {key: k, ttl: 1s}}");
        assert_eq!(batch.finish(run, |_| Outcome::Passed).len(), runs);
    }
}
