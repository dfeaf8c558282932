//! P37: a row is to blame for what goes wrong after its code has run, unless there is evidence against the fleet.

use longshore_engine::EngineError;
use longshore_protocol::Outcome;
use longshore_protocol::features::{RowFault, StartControl};
use longshore_protocol::job::{Handover, Job};
use longshore_protocol::pull::ImageRules;

use crate::fleet::Fleet;
use crate::parking::passed_parent;
use crate::rows::row;

fn refused(reason: &str) -> EngineError {
    EngineError::Refused { operation: "commit", status: 400, reason: reason.to_owned() }
}

fn unheard_of() -> EngineError {
    refused("nobody has seen this error before")
}

fn outage() -> EngineError {
    EngineError::Unreachable { address: "here".to_owned(), reason: "it restarts".to_owned() }
}

fn no_program() -> EngineError {
    EngineError::CannotStart { reason: "no such program".to_owned(), exit: Some(127) }
}

#[tokio::test]
async fn p37_files_that_cannot_be_saved_fail_the_row_unless_the_fleet_shows_a_fault() {
    let reason = || "the disk".to_owned();
    let cases = [
        (vec![unheard_of()], true),
        (vec![EngineError::ReservedNames { files: "/.wh.a".to_owned() }], true),
        (vec![EngineError::TooLarge { reason: reason() }], true),
        (vec![EngineError::DiskFull { reason: reason() }], false),
        (vec![outage(), unheard_of()], false),
        (vec![refused("write /layer.tar: input/output error")], false),
        (vec![refused("lstat /input/output error/a: file name too long")], true),
    ];
    for (errors, is_rows) in cases {
        let mut fleet = Fleet::new().await;
        let (worker, _) = fleet.started().await;
        for error in &errors {
            fleet.engine.fail_next("commit", error.clone());
        }
        let job = row(Job { handover: Handover::Snapshot, ..fleet.job("a#1", "true") }, "k");
        let result = fleet.run_job(&job).await.result;
        assert_eq!(result.outcome.word(), if is_rows { "error" } else { "infra" }, "{errors:?}");
        assert_eq!(result.row_fault, is_rows.then_some(RowFault::Certain));
        assert!(fleet.containers().await.is_empty());
        worker.stop().await;
    }
}

#[tokio::test]
async fn p37_a_row_has_failed_only_if_its_step_starts_in_the_control_and_not_on_its_files() {
    let cases = [
        (false, vec![no_program()], "error", Some(RowFault::Possible)),
        (true, vec![], "passed", None),
        (true, vec![no_program()], "error", Some(RowFault::Certain)),
        (true, vec![unheard_of()], "error", Some(RowFault::Certain)),
        (true, vec![no_program(), no_program()], "error", None),
        (true, vec![no_program(), outage()], "infra", None),
        (true, vec![outage()], "infra", None),
    ];
    for (has_control, errors, outcome, row_fault) in cases {
        let mut fleet = Fleet::new().await;
        let (worker, _) = fleet.started().await;
        let answer = passed_parent(&mut fleet, Handover::Snapshot).await;
        let base = fleet.job("answer", "true").base;
        let control = StartControl { base, build: None, images: ImageRules::default(), copies: Vec::new() };
        let mut job = row(fleet.child("test#1", "true", &answer), "k");
        job.spec.features.fresh = true;
        job.control = has_control.then(|| Box::new(control));
        for error in &errors {
            fleet.engine.fail_next("start", error.clone());
        }
        let result = fleet.run_job(&job).await.result;
        assert_eq!((result.outcome.word(), result.row_fault), (outcome, row_fault), "{errors:?}");
        worker.stop().await;
    }
}

#[tokio::test]
async fn p37_a_step_that_does_not_start_just_after_an_outage_is_retried() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let answer = passed_parent(&mut fleet, Handover::Snapshot).await;
    let mut job = row(fleet.child("test#1", "true", &answer), "k");
    job.spec.features.fresh = true;
    fleet.engine.fail_next("create", outage());
    fleet.engine.fail_next("start", no_program());
    let result = fleet.run_job(&job).await.result;
    assert_eq!((result.outcome.word(), result.row_fault), ("infra", None), "{result:?}");
    worker.stop().await;
}

#[tokio::test]
async fn p37_a_step_that_is_refused_before_it_gets_its_files_needs_no_control() {
    let mut fleet = Fleet::new().await;
    fleet.direct = true;
    let (worker, _) = fleet.started().await;
    let mut job = row(fleet.job("a#1", "true"), "k");
    job.spec.features.disk_bytes = Some(1 << 20);
    let result = fleet.run_job(&job).await.result;
    assert!(matches!(result.outcome, Outcome::Error { .. }) && result.row_fault.is_none(), "{result:?}");
    worker.stop().await;
}
