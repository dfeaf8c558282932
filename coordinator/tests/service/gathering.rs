//! Workers learn which logs somebody follows (P15), and readers learn when a log lacks its end (P14).

use std::sync::Arc;

use longshore_coordinator::Coordinator;
use longshore_protocol::Outcome;
use longshore_protocol::control::Control;
use longshore_protocol::job::Job;
use longshore_protocol::output::{Offsets, OutputMessage};
use longshore_protocol::wire;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::support::{Events, Fleet, ONE_STEP, SHARD, ScriptedWorker, claim, line};

/// Sends line `n` of a log, as a worker that gathers output would.
async fn send(worker: &ScriptedWorker, job: &Job, n: u64, followed: bool) {
    let message = OutputMessage {
        worker: worker.id.clone(),
        incarnation: worker.incarnation,
        claim: claim(job),
        runs: vec![line(2 * n, "x").into()],
        partial: Vec::new(),
        followed: Some(followed),
    };
    worker.raw(&worker.topology.output(SHARD), wire::encode(&message)).await;
}

async fn next_follow(worker: &mut ScriptedWorker) -> bool {
    let message = worker.control_matching(|control| matches!(control, Control::Follow { .. })).await;
    matches!(message.control, Control::Follow { followed: true, .. })
}

/// Starts a step, and waits until its first line is stored.
async fn printing(fleet: &Fleet) -> (ScriptedWorker, Job) {
    let mut worker = ScriptedWorker::join(fleet, "w1").await;
    let run = fleet.submitted(ONE_STEP).await;
    let job = worker.next_job().await;
    assert!(job.gather_ms > 0);
    worker.started(&job).await;
    while fleet.show(run).await.steps[0].attempts[0].started_at_ms.is_none() {
        tokio::task::yield_now().await;
    }
    send(&worker, &job, 0, false).await;
    while fleet.text(&format!("/v1/runs/{run}/logs")).await.is_empty() {
        tokio::task::yield_now().await;
    }
    (worker, job)
}

#[tokio::test]
async fn p15_a_worker_is_told_when_following_begins_and_ends() {
    let fleet = Fleet::start().await;
    let (mut worker, job) = printing(&fleet).await;
    let follower = fleet.events(&format!("/v1/runs/{}/logs?follow=true", job.run), None).await;
    assert!(next_follow(&mut worker).await, "without waiting for more output");
    drop(follower);
    send(&worker, &job, 1, true).await;
    assert!(!next_follow(&mut worker).await);
}

#[tokio::test]
async fn p15_a_follower_of_a_standby_counts_too() {
    let mut fleet = Fleet::stopped(|_| {});
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    fleet.advertise = Some(format!("http://{}", listener.local_addr().unwrap()));
    fleet.restart().await;
    let leader = tokio::spawn(axum::serve(listener, fleet.router.clone()).into_future());
    let mut config = fleet.config();
    config.advertise = Some("http://standby.invalid".to_owned());
    let standby = Coordinator::open(config, Arc::new(fleet.broker.another())).await.unwrap();
    let router = standby.router();
    let stop = CancellationToken::new();
    let standby = tokio::spawn(standby.run(stop.clone()));

    let (mut worker, job) = printing(&fleet).await;
    let mut follower = Events::open(&router, &format!("/v1/runs/{}/logs?step=build&follow=true", job.run), None).await;
    assert!(next_follow(&mut worker).await);
    assert_eq!(follower.next().await.unwrap().1["n"], 1);
    drop(follower);
    stop.cancel();
    standby.await.unwrap().unwrap();
    leader.abort();
}

#[tokio::test]
async fn p14_the_log_of_a_finished_step_says_if_its_end_has_not_arrived() {
    let fleet = Fleet::start().await;
    let (mut worker, job) = printing(&fleet).await;
    worker.finished(&job, Outcome::Passed, Offsets { stdout: 4, stderr: 0 }).await;
    while fleet.show(job.run).await.summary.outcome.is_none() {
        tokio::task::yield_now().await;
    }
    let of_run = format!("/v1/runs/{}/logs", job.run);
    let of_step = format!("{of_run}?step=build");
    for text in <[_; 2]>::from(tokio::join!(fleet.text(&of_run), fleet.text(&of_step))) {
        let text = String::from_utf8(text).unwrap();
        assert!(text.lines().nth(1).is_some_and(|line| line.contains("the log is not complete")), "{text}");
    }
    // A reader gets the lines that arrive while it waits.
    let (text, ()) = tokio::join!(fleet.text(&of_step), send(&worker, &job, 1, false));
    assert_eq!(text, b"x\nx\n");
}
