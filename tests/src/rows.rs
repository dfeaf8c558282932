//! Helpers for suites in which each test (a row of the suite's table) starts its own fleet on shared services.

use std::any::Any;
use std::process::ExitCode;
use std::time::Duration;

use longshore_core::view::WorkerView;
use longshore_protocol::Shard;
use longshore_protocol::broker::Broker as _;
use longshore_protocol::broker::amqp::AmqpBroker;
use longshore_protocol::topology::Topology;
use tokio::task::JoinError;

use crate::builder::LEASE_SECS;

/// A test of such a suite.
pub trait Selectable {
    /// Whether `word` is the test's name, or that of a group which has it.
    fn is_selected_by(&self, word: &str) -> bool;

    /// The test's line in the suite's list.
    fn line(&self) -> String;
}

/// Runs the rows that the variable `LONGSHORE_<SUITE>_ROWS` selects: `all`, or words with commas between. `list` prints
/// the rows instead. Without the variable, as in `make test`, no row runs.
pub fn run_selected<R: Selectable>(suite: &str, rows: &'static [R], run: fn(&[&'static R]) -> ExitCode) -> ExitCode {
    let Ok(words) = std::env::var(format!("LONGSHORE_{}_ROWS", suite.to_uppercase())) else {
        eprintln!("{suite}: `make test-{suite}` runs these rows");
        return ExitCode::SUCCESS;
    };
    if words == "list" {
        for row in rows {
            println!("{}", row.line());
        }
        return ExitCode::SUCCESS;
    }
    let selects = |word: &str, row: &R| word == "all" || row.is_selected_by(word);
    if let Some(unknown) = words.split(',').find(|word| !rows.iter().any(|row| selects(word, row))) {
        eprintln!("{suite}: there is no row {unknown}; `make test-{suite} ARGS=--list` lists them");
        return ExitCode::from(2);
    }
    run(&rows.iter().filter(|row| words.split(',').any(|word| selects(word, row))).collect::<Vec<_>>())
}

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
