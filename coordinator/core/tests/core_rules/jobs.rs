//! What a job tells its worker: the sources of the step, and how to keep its files.

use longshore_pipeline::{PlannedStep, SnapshotRule, SourceDir};
use longshore_protocol::job::{Handover, Network, Resources, StepSpec};
use longshore_protocol::{BlobHash, Outcome};

use crate::harness::{
    FAILED, ReadDecision, TestCore, after, child, child_after, claim, keep_going, step, with_cache_key, with_retries,
};

#[test]
fn a_job_names_the_packed_sources_of_its_step() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let blob = BlobHash::of(b"tar");
    let source = SourceDir {
        path: "src".to_owned(),
        target: "/src".to_owned(),
        blob: Some((blob.clone(), 3)),
        ..SourceDir::default()
    };
    let (_, submitted) = core.submit(vec![PlannedStep { sources: vec![source], ..step("s") }]);
    let source = &submitted.first_job().spec.sources[0];
    assert_eq!((&source.blob, source.bytes, source.target.as_str()), (&blob, 3, "/src"));
}

/// How a worker must keep the files of `parent` if these steps follow it.
fn keep(parent: PlannedStep, others: Vec<PlannedStep>) -> Handover {
    let mut steps = vec![parent];
    steps.extend(others);
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    core.submit(steps).1.first_job().handover
}

fn with_spec(mut step: PlannedStep, change: impl FnOnce(&mut StepSpec)) -> PlannedStep {
    change(&mut step.spec);
    step
}

#[test]
fn p19_files_stay_in_a_parked_container_if_one_child_can_continue_there_and_are_committed_otherwise() {
    let s = || step("s");
    let t = || child("t", "s");
    let on_bridge = |step| with_spec(step, |spec| spec.network = Network::Bridge);

    assert_eq!(keep(s(), vec![]), Handover::Nothing);
    assert_eq!(keep(s(), vec![after("t", &["s"])]), Handover::Nothing, "t starts from an image");

    assert_eq!(keep(s(), vec![t()]), Handover::Live);
    assert_eq!(keep(s(), vec![t(), after("u", &["s"])]), Handover::Live);
    assert_eq!(keep(with_retries(1, s()), vec![t()]), Handover::Live, "only a failed attempt of s is retried");
    assert_eq!(keep(s(), vec![with_cache_key(t())]), Handover::Live);
    assert_eq!(keep(on_bridge(s()), vec![on_bridge(t())]), Handover::Live);
    let limited = with_spec(t(), |spec| spec.resources = Resources { pids: Some(7), ..Resources::default() });
    assert_eq!(keep(s(), vec![limited]), Handover::Live, "the limits of a container can be changed");

    assert_eq!(keep(s(), vec![t(), child("u", "s")]), Handover::Snapshot, "two children");
    assert_eq!(keep(s(), vec![with_retries(1, t())]), Handover::Snapshot, "a retry of t needs the files again");
    assert_eq!(keep(s(), vec![on_bridge(t())]), Handover::Snapshot, "the network of a container cannot be changed");
    let of_other_pool = with_spec(t(), |spec| spec.pool = "other".parse().unwrap());
    assert_eq!(keep(s(), vec![of_other_pool]), Handover::Snapshot, "t may run on another worker");
}

#[test]
fn a_cache_key_decides_how_files_are_kept_and_then_the_snapshot_rule() {
    let always = || PlannedStep { snapshot: SnapshotRule::Always, ..step("s") };
    let is_cached = |handover: Handover| matches!(handover, Handover::Cached { .. });
    assert!(is_cached(keep(with_cache_key(step("s")), vec![child("t", "s")])));
    assert!(is_cached(keep(with_cache_key(always()), vec![])));
    assert_eq!(keep(always(), vec![child("t", "s")]), Handover::Always);
}

#[test]
fn p19_skipped_children_do_not_count_when_the_parent_is_dispatched() {
    let mut core = TestCore::new();
    core.join("a", "e", 4);
    let steps = [step("bad"), step("x"), after("s", &["x"]), child_after("t", "s", "bad"), child("u", "s")];
    let (run, _) = core.submit(steps.map(keep_going).into());
    core.run("a", &claim(run, "bad", 1), FAILED);
    let dispatched = core.run("a", &claim(run, "x", 1), Outcome::Passed);
    assert_eq!(dispatched.first_job().handover, Handover::Live, "of two children, only u is left");
}
