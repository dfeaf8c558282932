//! If a cached snapshot was made from different source files, it is either updated or treated as a cache miss (P36).

use longshore_core::Decision;
use longshore_core::journal::Input;
use longshore_pipeline::{PlannedStep, SnapshotRule, SourceDir};
use longshore_protocol::capabilities::Capability;
use longshore_protocol::features::Outputs;
use longshore_protocol::job::Job;
use longshore_protocol::{Blob, BlobHash, Outcome};

use crate::harness::{ReadDecision, TestCore, child, claim_of, names, step, with_cache_key};

fn blob(content: &str) -> Blob {
    (BlobHash::of(content.as_bytes()), 1)
}

/// A cached `build` with these sources, and its child.
fn steps(content: &str) -> Vec<PlannedStep> {
    let source = SourceDir {
        target: "/src".to_owned(),
        blob: Some(blob(content)),
        manifest: Some(blob("manifest")),
        ..SourceDir::default()
    };
    vec![with_cache_key(PlannedStep { sources: vec![source], ..step("build") }), child("test", "build")]
}

fn pass_with_survey(core: &mut TestCore, job: &Job, survey: &str) -> Decision {
    assert!(job.spec.features.tracked_sources.as_ref().unwrap().survey);
    core.hand_out(job, Outcome::Passed, Outputs { survey: Some(blob(survey)), ..Outputs::default() })
}

/// A core that has cached `build` with the sources `old`.
fn filled() -> TestCore {
    let mut core = TestCore::new();
    core.join_newest("a", 4);
    let (_, first) = core.submit_resolved(steps("old"));
    let second = pass_with_survey(&mut core, &first.first_job(), "survey");
    core.pass_first("a", &second);
    core
}

fn answer(core: &mut TestCore, asked: &Decision, obstacle: Option<&str>) -> Decision {
    assert!(asked.jobs().is_empty());
    let comparison = Box::new(asked.comparisons[0].clone());
    core.input(&Input::Compared { comparison, obstacle: obstacle.map(str::to_owned) })
}

fn update_of(job: &Job) -> Option<Blob> {
    job.spec.features.tracked_sources.as_ref()?.update.clone()
}

#[test]
fn p36_only_other_sources_are_compared_and_a_restart_compares_again() {
    let mut core = filled();
    let (_, same) = core.submit_resolved(steps("old"));
    assert_eq!(names(&same), ["test"]);
    assert_eq!(update_of(&same.first_job()), None);

    core.submit_resolved(steps("new"));
    let asked = core.restart();
    let job = answer(&mut core, &asked, None).first_job();
    assert_eq!(update_of(&job), Some(blob("survey")));
    assert!(job.needs.has(Capability::SourceUpdates));
}

#[test]
fn p36_an_obstacle_makes_the_step_run() {
    let mut core = filled();
    let (_, asked) = core.submit_resolved(steps("new"));
    assert_eq!(names(&answer(&mut core, &asked, Some("/src/a.c was deleted"))), ["build"]);
}

#[test]
fn p36_old_records_workers_and_clients_and_kept_snapshots_miss() {
    let cases: [fn(&mut TestCore, &mut PlannedStep); 4] = [
        |core, _| {
            for record in core.records.values_mut() {
                record.shared.sources = None;
                record.shared.result.outputs = None;
            }
        },
        |core, _| drop(core.join_host("old", 1, "default")),
        |_, build| build.sources[0].manifest = None,
        |_, build| build.snapshot = SnapshotRule::Always,
    ];
    for (n, case) in cases.into_iter().enumerate() {
        let mut core = filled();
        let mut steps = steps("new");
        case(&mut core, &mut steps[0]);
        assert_eq!(names(&core.submit_resolved(steps).1), ["build"], "case {n}");
    }
}

#[test]
fn p36_a_step_follows_only_one_with_the_same_sources() {
    let mut core = TestCore::new();
    core.join_newest("a", 4);
    core.submit_resolved(steps("old"));
    assert!(core.submit_resolved(steps("old")).1.has("followed"));
    assert_eq!(names(&core.submit_resolved(steps("new")).1), ["build"]);
}

#[test]
fn p36_a_rebuild_needs_no_update_and_gives_the_record_its_sources() {
    let mut core = filled();
    let (_, asked) = core.submit_resolved(steps("new"));
    let child = answer(&mut core, &asked, None).first_job();
    let rebuild = core.files_not_found("a", &claim_of(&child)).first_job();
    let child = pass_with_survey(&mut core, &rebuild, "of the rebuild").first_job();
    assert_eq!(update_of(&child), None);
    assert_eq!(core.submit_resolved(steps("old")).1.comparisons[0].survey, blob("of the rebuild"));
}
