//! Helpers for suites in which each test (a row of the suite's table) starts its own fleet on shared services.

use std::any::Any;
use std::time::Duration;

use longshore_core::view::WorkerView;
use longshore_protocol::Shard;
use longshore_protocol::broker::Broker as _;
use longshore_protocol::broker::amqp::AmqpBroker;
use longshore_protocol::topology::Topology;
use tokio::task::JoinError;

use crate::builder::LEASE_SECS;

/// Why the task of a test failed.
pub fn panic_message(panic: JoinError) -> String {
    let panic: Box<dyn Any + Send> = match panic.try_into_panic() {
        Ok(panic) => panic,
        Err(error) => return error.to_string(),
    };
    let text = panic.downcast_ref::<String>().cloned();
    text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned())).unwrap_or_else(|| "a panic".to_owned())
}

/// Deletes the queues of a stopped fleet. Idle quorum queues would slow down later tests.
pub async fn delete_queues(amqp: &str, prefix: &str, workers: &[WorkerView]) {
    let broker = AmqpBroker::new(amqp, "cleanup").expect("the rows' broker");
    let topology = Topology::new(prefix, Duration::from_secs(LEASE_SECS.into()));
    let of_workers = workers.iter().flat_map(|view| topology.of_worker(&view.worker, &view.pool));
    for queue in topology.of_coordinator(Shard(0)).into_iter().chain(of_workers) {
        broker.delete(&queue).await.expect("nobody uses it any more");
    }
    broker.close().await;
}
