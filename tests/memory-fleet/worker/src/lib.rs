//! A real worker on the fake Engine, for `longshore-memory-fleet`.
//!
//! `Worker` is generic, so the crate that names its Engine compiles all of it. This crate does not depend on the
//! coordinator, and nothing here is generic. A change in a front end therefore does not compile the worker again.

use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use longshore_fake_engine::FakeEngine;
use longshore_protocol::broker::Broker;
use longshore_worker::{Config, Worker, WorkerError};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// A worker that runs as a task of the test's runtime.
#[derive(Debug)]
pub struct RunningWorker {
    shutdown: CancellationToken,
    task: JoinHandle<Result<(), WorkerError>>,
}

impl RunningWorker {
    /// Starts a worker, and waits until it takes jobs.
    #[inline(never)] // an inlined copy would instantiate the worker in the caller's crate
    pub fn start(config: Config, broker: Arc<dyn Broker>, engine: FakeEngine) -> BoxFuture<'static, Self> {
        let starting = async move {
            let worker = Worker::open(config, broker, engine).await.expect("the worker opens");
            let mut ready = worker.ready();
            let shutdown = CancellationToken::new();
            let task = tokio::spawn(worker.run(shutdown.clone()));
            let is_ready = ready.wait_for(|ready| *ready).await.is_ok();
            assert!(is_ready, "the worker ended while it started: {:?}", task.await);
            Self { shutdown, task }
        };
        starting.boxed()
    }

    /// Stops the worker as `SIGTERM` does, and waits for its end.
    pub async fn stop(self) {
        self.shutdown.cancel();
        self.task.await.expect("the worker does not panic").expect("the worker ends without an error");
    }
}
