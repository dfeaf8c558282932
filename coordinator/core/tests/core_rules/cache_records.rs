//! A step passes without running on a worker if the cache has a record for its key (P24, P25).

use longshore_core::journal::{Input, RunOutcome};
use longshore_pipeline::{CacheRule, Pipeline, PlannedStep};
use longshore_protocol::job::{Base, Handover};
use longshore_protocol::{ImageHash, RunId};

use crate::harness::{FAILED, ReadDecision, TestCore, cached, child, claim, image, location, orders, pipeline, step};

fn chain() -> Vec<PlannedStep> {
    vec![cached(step("s")), cached(child("t", "s"))]
}

/// A core that has run the chain once.
fn filled() -> (TestCore, RunId) {
    let mut core = TestCore::with_two_hosts(1);
    let (run, first) = core.submit_resolved(chain());
    let second = core.pass_first("a", &first);
    assert_eq!(second.first_job().handover, Handover::Nothing, "nobody needs the files of the last step");
    core.pass_first("a", &second);
    (core, run)
}

#[test]
fn p24_an_image_is_resolved_once_and_jobs_name_its_content() {
    let mut core = TestCore::with_two_hosts(1);
    let (run, submitted) = core.submit(vec![cached(step("s")), step("other")]);
    assert_eq!((orders(&submitted), submitted.queues()), (vec!["a: pull".to_owned()], Vec::new()));
    let resolved = core.resolve("a", run, Some(image()));
    assert_eq!(resolved.first_job().base, Base::Image { reference: "base".to_owned(), pinned: Some(image()) });
    assert!(!core.resolve("b", run, Some(ImageHash::of(b"other"))).has("image_resolved"));
}

#[test]
fn p25_a_second_run_passes_without_a_job_and_takes_over_the_records() {
    let (mut core, first) = filled();
    let (run, resolved) = core.submit_resolved(chain());
    assert_eq!((resolved.effects, core.run_outcome(run)), (Vec::new(), Some(RunOutcome::Passed)));
    let view = core.view(run, "t");
    assert_eq!((view.cached, view.attempts[0].origin.as_ref().unwrap().run), (true, first));
    assert_eq!(
        core.records.values().map(|record| (record.origin.run, record.log.run)).collect::<Vec<_>>(),
        [(first, run); 2]
    );
}

#[test]
fn p25_another_tenant_another_image_and_no_cache_run_again() {
    for (tenant, image, no_cache) in
        [("other", image(), false), ("t", ImageHash::of(b"newer"), false), ("t", image(), true)]
    {
        let (mut core, _) = filled();
        let run = RunId::new();
        core.submit_pipeline(run, tenant, Pipeline { no_cache, ..pipeline(chain()) });
        assert_eq!(core.resolve("a", run, Some(image)).dispatched(), [claim(run, "s", 1)]);
    }
}

#[test]
fn p25_after_its_ttl_a_step_runs_again_and_so_does_its_child() {
    let (mut core, _) = filled();
    let mut steps = chain();
    steps[0].cache = Some(CacheRule { ttl_ms: Some(1_000), ..CacheRule::default() });
    let (in_time, _) = core.submit_resolved(steps.clone());
    assert_eq!(core.run_outcome(in_time), Some(RunOutcome::Passed));
    core.now += 1_000;
    let (run, resolved) = core.submit_resolved(steps);
    assert_eq!(core.pass_first("a", &resolved).dispatched(), [claim(run, "t", 1)]);
    assert_ne!(core.snapshot_of(run, "s"), core.snapshot_of(in_time, "s"));
}

#[test]
fn p25_a_failure_is_not_recorded() {
    let mut core = TestCore::with_two_hosts(1);
    let (_, resolved) = core.submit_resolved(chain());
    core.run_job("a", &resolved.first_job(), FAILED, 0);
    assert!(core.records.is_empty());
}

#[test]
fn p25_lost_files_of_a_hit_are_rebuilt_once_for_all_later_runs() {
    let (mut core, _) = filled();
    let steps = || vec![cached(step("s")), child("new", "s")];
    let (run, _) = core.submit_resolved(steps());
    let lost = core.files_not_found("a", &claim(run, "new", 1));
    let rebuilt = core.pass_first("b", &lost);
    core.pass_first("b", &rebuilt);
    let (later, _) = core.submit_resolved(steps());
    assert_eq!(Some(core.snapshot_of(later, "s")), core.view(run, "s").rebuilds[0].attempts[0].snapshot);
}

#[test]
fn p25_a_record_remembers_where_its_snapshot_was_pushed() {
    let (mut core, _) = filled();
    let steps = || vec![cached(step("s")), child("u", "s"), child("v", "s")];
    let (run, _) = core.submit_resolved(steps());
    core.pushed("a", &core.snapshot_of(run, "s"));
    core.cancel(run);
    assert!(core.records.values().any(|record| record.pushed == Some(location())));
    assert_eq!(orders(&core.submit_resolved(steps()).1), ["b: fetch"]);
}

#[test]
fn p25_a_result_without_files_will_do_once_no_child_is_left() {
    let mut core = TestCore::new();
    core.join_host("a", 1, "default");
    let (_, first) = core.submit_resolved(vec![cached(step("s"))]);
    core.pass_first("a", &first);
    core.submit(vec![step("takes the slot")]);
    let (run, _) = core.submit_resolved(chain());
    assert_eq!(core.outcome(run, "s"), None);
    core.input(&Input::CancelSteps { run, steps: vec![claim(run, "t", 1).execution] });
    assert!(core.view(run, "s").cached);
}
