//! Tests how a command gets its data row as a file and variables, and how it declares the row `unscored`.

use longshore_protocol::event::Phase;
use longshore_protocol::job::{Handover, Job};
use longshore_protocol::outcome::InfraCause;
use longshore_protocol::{InfraStage, Outcome};
use serde_json::json;

use crate::adoption::{adopts, log_of};
use crate::features::{texts, with};
use crate::fleet::Fleet;
use crate::parking::passed_parent;

const SHOW: &str = "cat $LONGSHORE_ROW; echo $LONGSHORE_ROW_KEY $LONGSHORE_REPEAT";
const UNSCORED: &str = "echo 'unscored=HTTP 429' >> $LONGSHORE_OUTPUT; echo tokens=3 >> $LONGSHORE_OUTPUT";

pub(crate) fn row(job: Job, key: &str) -> Job {
    with(job, json!({"values": true, "row": {"key": key, "repeat": 2, "json": json!({"id": key}).to_string()}}))
}

#[tokio::test]
async fn a_command_gets_its_row_with_and_without_a_supervisor() {
    for direct in [false, true] {
        let mut fleet = Fleet::new().await;
        fleet.direct = direct;
        let (worker, _) = fleet.started().await;
        let (_, out) = fleet.run_and_read(&row(fleet.job("a#1", SHOW), "$x")).await;
        assert_eq!(out, "{\"id\":\"$x\"}\n$x 2\n");
        worker.stop().await;
    }
}

#[tokio::test]
async fn rows_share_a_container_and_leave_nothing_for_the_next_sibling() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let parent = passed_parent(&mut fleet, Handover::Snapshot).await;
    for key in ["a", "b"] {
        let script = format!("grep '\"{key}\"' $LONGSHORE_ROW; [ $LONGSHORE_ROW = /dev/longshore-step/row ]");
        assert_eq!(fleet.run_job(&row(fleet.child(key, &script, &parent), key)).await.result.outcome, Outcome::Passed);
    }
    let plain = fleet.child("plain", "[ ! -e /dev/longshore-step/row ]; [ -z \"$LONGSHORE_ROW\" ]", &parent);
    assert_eq!(fleet.run_job(&plain).await.result.outcome, Outcome::Passed);
    assert_eq!(["create", "inject"].map(|call| fleet.engine.calls(call)), [3, 0], "parent, rows, plain");
    worker.stop().await;
}

#[tokio::test]
async fn an_unscored_row_keeps_its_values_and_hands_over_no_files_whatever_its_exit_code() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    for (exit, handover) in [(0, Handover::Snapshot), (1, Handover::Always)] {
        let mut job = row(fleet.job(&format!("a#{exit}"), &format!("echo x > /f; {UNSCORED}; exit {exit}")), "k");
        job.handover = handover;
        job.hands_over_failed = true;
        job.spec.features.outputs = vec!["/f".into(), "/missing".into()];
        let result = fleet.run_job(&job).await.result;
        assert_eq!(result.outcome, Outcome::infra(InfraStage::Exec, InfraCause::Unscored.with("HTTP 429")));
        let outputs = result.outputs.unwrap();
        assert_eq!(outputs.values, texts(&[("unscored", "HTTP 429"), ("tokens", "3")]));
        assert_eq!((outputs.files, result.snapshot, result.parked), (None, None, false));
    }

    let failed = fleet.run_job(&row(fleet.job("b#1", "echo v=1 >> $LONGSHORE_OUTPUT; exit 3"), "k")).await.result;
    assert_eq!((failed.outcome, failed.outputs.unwrap().values), (Outcome::Failed { exit: 3 }, texts(&[("v", "1")])));
    let spoilt = row(fleet.job("d#1", &format!("{UNSCORED}; echo 'try later' >> $LONGSHORE_OUTPUT")), "k");
    assert_eq!(fleet.run_job(&spoilt).await.result.outcome.cause(), Some(InfraCause::Unscored));
    let no_row = fleet.run_job(&with(fleet.job("c", UNSCORED), json!({"values": true}))).await;
    assert_eq!(no_row.result.outcome, Outcome::Passed);
    worker.stop().await;
}

#[tokio::test]
async fn p10_an_adopted_row_still_has_its_file_and_may_be_unscored() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let job = row(fleet.job("a#1", &format!("await go; {SHOW}; {UNSCORED}")), "k");
    fleet.start_job(&job).await;
    worker.crash().await;
    let worker = adopts(&mut fleet, &job, &Phase::Running).await;
    fleet.engine.raise("go");
    let finished = fleet.finished().await;
    assert_eq!(finished.result.outcome.cause(), Some(InfraCause::Unscored));
    assert_eq!(log_of(&mut fleet, &finished).await.0, "{\"id\":\"k\"}\nk 2\n");
    worker.stop().await;
}
