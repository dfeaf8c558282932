//! The driver with RabbitMQ instead of the in-memory broker.

use std::sync::Arc;

use axum::body::Body;
use axum::http::{Request, StatusCode};
use longshore_coordinator::{Config, Coordinator, StateLocation};
use longshore_core::view::RunOutcome;
use longshore_protocol::RunId;
use longshore_protocol::broker::Broker;
use longshore_protocol::broker::amqp::AmqpBroker;
use longshore_protocol::control::Control;
use longshore_protocol::topology::Topology;
use longshore_test_kit::services;
use serde_json::json;
use tokio_util::sync::CancellationToken;

use crate::support::{CHAIN, Events, SHARD, ScriptedWorker, claim, json_answer, pipeline, wait_for};

#[tokio::test]
#[ignore = "long: starts a coordinator on RabbitMQ"]
async fn a_chain_settles_over_rabbitmq() {
    let uri = tokio::task::spawn_blocking(|| services::env("LONGSHORE_TEST_AMQP")).await.unwrap();
    let dir = tempfile::TempDir::new().unwrap();
    // Tests share a broker, so each has a prefix of its own.
    let prefix = format!("coordinator-{}", uuid::Uuid::new_v4().simple());
    let state = StateLocation::Sqlite(dir.path().join("state.db"));
    let config = Config::new(&prefix, state, dir.path().join("blobs"));
    let topology = Topology::new(&prefix, config.lease());
    let coordinator = Coordinator::open(config, Arc::new(AmqpBroker::new(&uri, "coordinator").unwrap())).await.unwrap();
    let router = coordinator.router();
    let stop = CancellationToken::new();
    let running = tokio::spawn(coordinator.run(stop.clone()));

    let broker = AmqpBroker::new(&uri, "worker").unwrap();
    // Submitted before the first worker joins: the pool's queue exists and holds the job.
    let run = RunId::new();
    let body = json!({ "run": run, "pipeline": pipeline(CHAIN) }).to_string();
    let request = Request::post("/v1/runs").header("content-type", "application/json").body(Body::from(body)).unwrap();
    assert_eq!(json_answer(&router, request).await.0, StatusCode::CREATED);
    let mut worker = ScriptedWorker::join_over(broker.clone(), topology.clone(), "w1").await;
    for _ in 0..2 {
        let job = worker.next_job().await;
        worker.raw(&topology.events(SHARD), b"garbage".to_vec()).await;
        worker.run_job(&job).await;
        worker.control_matching(|control| *control == Control::Settled { claim: claim(&job) }).await;
    }
    let events = Events::open(&router, &format!("/v1/runs/{run}/events"), Some("0")).await.rest().await;
    let settled = events.iter().rev().find(|(_, event)| event["type"] == "run").expect("it was settled");
    assert_eq!(settled.1["run"]["outcome"], RunOutcome::Passed.to_string());

    stop.cancel();
    wait_for("the end", running).await.unwrap().unwrap();
    let id = worker.id.clone();
    drop(worker);
    for queue in topology.of_worker(&id, &"default".parse().unwrap()) {
        broker.delete(&queue).await.unwrap();
    }
    broker.close().await;
}
