//! Which runs on GitHub are read again, and what late or lost deliveries change.

use std::collections::BTreeSet;
use std::time::Duration;

use longshore_repositories::forges::Job;
use serde_json::json;
use tokio::time::{Instant, advance};

use crate::open_runs::OpenRuns;

const OURS: u64 = 7;
const OTHER: u64 = 8;

/// A job of run 1.
fn job(id: u64, status: &str, runner: Option<u64>) -> Job {
    let conclusion = (status == "completed").then_some("success");
    let job =
        json!({ "id": id, "run_id": 1, "name": "", "status": status, "runner_id": runner, "conclusion": conclusion });
    serde_json::from_value(job).unwrap()
}

/// After some seconds, a poll lists run 1 with this status, or does not list it.
async fn poll(runs: &mut OpenRuns, secs: u64, status: Option<&str>) {
    advance(Duration::from_secs(secs)).await;
    let run =
        |status| json!({ "id": 1, "event": "", "display_title": "", "path": "", "head_sha": "", "status": status });
    let open = status.map(|status| serde_json::from_value(run(status)).unwrap());
    runs.listed(open.into_iter().collect(), Vec::new(), Instant::now(), &BTreeSet::from([OURS]));
}

async fn with_run(status: &str, jobs: Vec<Job>) -> OpenRuns {
    let mut runs = OpenRuns::default();
    poll(&mut runs, 0, Some(status)).await;
    assert!(has_changed(&runs) && runs.known_at().is_none());
    runs.read(1, jobs, Instant::now());
    runs
}

fn has_changed(runs: &OpenRuns) -> bool {
    runs.changed().eq([1])
}

fn is_stale(runs: &OpenRuns) -> bool {
    runs.stale(&BTreeSet::from([OURS])) == [1]
}

fn queued(runs: &OpenRuns) -> usize {
    runs.jobs().iter().filter(|job| job.is_queued()).count()
}

#[tokio::test(start_paused = true)]
async fn a_run_is_read_again_the_sooner_the_more_it_can_hide() {
    let (ours, others) = (job(1, "in_progress", Some(OURS)), job(2, "in_progress", Some(OTHER)));
    for (status, jobs, secs) in [
        ("in_progress", vec![ours.clone()], 1800),
        ("queued", vec![job(1, "queued", None)], 120),
        ("in_progress", vec![ours.clone(), others], 10),
        ("in_progress", vec![ours.clone(), job(2, "waiting", None)], 10),
        ("in_progress", vec![ours.clone(), job(2, "queued", None)], 0),
        ("queued", vec![job(1, "queued", None), job(2, "queued", None)], 0),
        ("queued", vec![ours.clone()], 0),
        ("in_progress", vec![ours, job(2, "completed", Some(OTHER))], 0),
    ] {
        let mut runs = with_run(status, jobs).await;
        let mut waited = 0;
        while !is_stale(&runs) {
            poll(&mut runs, 10, Some(status)).await;
            waited += 10;
        }
        assert_eq!((waited, has_changed(&runs)), (secs, false), "{status} {:?}", runs.jobs());
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_in_the_lists_costs_a_read_unless_a_delivery_explains_it() {
    for is_delivered in [false, true] {
        let mut runs = with_run("queued", vec![job(1, "queued", None)]).await;
        for (state, listed) in [("in_progress", Some("in_progress")), ("completed", None)] {
            advance(Duration::from_secs(1)).await;
            if is_delivered {
                runs.delivered(job(1, state, Some(OURS)));
            }
            poll(&mut runs, 100, listed).await;
            assert_eq!(has_changed(&runs), !is_delivered, "{state}");
            if !is_delivered {
                runs.read(1, vec![job(1, state, Some(OURS))], Instant::now());
            }
        }
        assert!(!is_stale(&runs) && runs.job_of(OURS).is_some());
        poll(&mut runs, 600, None).await;
        assert!(runs.jobs().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn neither_a_late_delivery_nor_a_lagging_api_queues_a_job_again() {
    let mut runs = OpenRuns::default();
    runs.delivered(job(1, "in_progress", Some(OURS)));
    runs.delivered(job(1, "queued", None));
    runs.read(1, vec![job(1, "queued", None)], Instant::now());
    assert_eq!(queued(&runs), 0);

    // If the API still says so after its lag, GitHub has taken the job away from its runner.
    poll(&mut runs, 60, Some("queued")).await;
    runs.read(1, vec![job(1, "queued", None)], Instant::now());
    assert_eq!(queued(&runs), 1);
}

#[tokio::test(start_paused = true)]
async fn a_job_that_stays_queued_in_an_ended_run_is_left_out() {
    let mut runs = OpenRuns::default();
    runs.delivered(job(1, "queued", None));
    for (secs, expected) in [(30, 1), (30, 1), (1, 0)] {
        poll(&mut runs, secs, None).await;
        runs.read(1, vec![job(1, "queued", None)], Instant::now());
        assert_eq!(queued(&runs), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_runner_is_not_known_to_be_idle_until_the_runs_that_could_have_its_job_are_read() {
    let matrix = || vec![job(1, "queued", None), job(2, "queued", None)];
    let mut runs = with_run("queued", matrix()).await;
    let read_at = Instant::now();
    poll(&mut runs, 100, Some("queued")).await;
    assert_eq!(runs.known_at(), Some(read_at));
    runs.read(1, matrix(), Instant::now());
    assert_eq!(runs.known_at(), Some(Instant::now()));
}
