//! Runs a worker in its own runtime, so that a test can simulate a crash of the worker's process.

use std::net::SocketAddr;
use std::sync::Arc;

use longshore_fake_engine::FakeEngine;
use longshore_protocol::broker::Broker as _;
use longshore_protocol::{Incarnation, WorkerId};
use longshore_worker::{Config, Worker, WorkerError};
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::fleet::PATIENCE;
use crate::tap::Tap;

/// A worker in a runtime of its own, so that a crash ends all of it.
pub(crate) struct Process {
    pub(crate) id: WorkerId,
    pub(crate) incarnation: Incarnation,
    pub(crate) listens_on: Option<SocketAddr>,
    pub(crate) tap: Tap,
    engine: FakeEngine,
    shutdown: CancellationToken,
    hurry: CancellationToken,
    kill: CancellationToken,
    ended: JoinHandle<Result<(), WorkerError>>,
    // This field comes last, and is shut down before it is dropped, because a Tokio runtime must not be dropped inside
    // another.
    runtime: Option<Runtime>,
}

impl Process {
    pub(crate) async fn start(config: Config, tap: Tap, engine: FakeEngine) -> Result<Self, WorkerError> {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build().unwrap();
        let shutdown = CancellationToken::new();
        let (opened, answer) = tokio::sync::oneshot::channel();
        let engine = engine.another();
        let token = shutdown.clone();
        let broker = tap.clone();
        let its_engine = engine.clone();
        let ended = runtime.spawn(async move {
            match Worker::open(config, Arc::new(broker), its_engine).await {
                Ok(worker) => {
                    let tokens = (worker.hurry(), worker.kill());
                    let names = (worker.id().clone(), worker.incarnation(), worker.listens_on());
                    let _ = opened.send(Ok((names, tokens)));
                    worker.run(token).await
                }
                Err(error) => {
                    let _ = opened.send(Err(error));
                    Ok(())
                }
            }
        });
        match answer.await.unwrap() {
            Ok(((id, incarnation, listens_on), (hurry, kill))) => {
                let runtime = Some(runtime);
                Ok(Self { id, incarnation, listens_on, tap, engine, shutdown, hurry, kill, ended, runtime })
            }
            Err(error) => {
                runtime.shutdown_background();
                Err(error)
            }
        }
    }

    /// Stops the worker as a service manager does.
    pub(crate) async fn stop(mut self) {
        self.shut_down();
        self.ended().await.unwrap();
    }

    /// Simulates the first shutdown signal.
    pub(crate) fn shut_down(&self) {
        self.shutdown.cancel();
    }

    /// Simulates the second shutdown signal.
    pub(crate) fn hurry(&self) {
        self.hurry.cancel();
    }

    /// From now on stopped steps get no grace period.
    pub(crate) fn kill_steps(&self) {
        self.kill.cancel();
    }

    /// Waits until the worker ends by itself.
    pub(crate) async fn ended(&mut self) -> Result<(), WorkerError> {
        tokio::time::timeout(PATIENCE, &mut self.ended).await.expect("it did not end").unwrap()
    }

    /// Like `kill -9`: the worker sends and writes nothing more, and its connection is gone.
    pub(crate) async fn crash(mut self) {
        self.engine.cut();
        let runtime = self.runtime.take().unwrap();
        tokio::task::spawn_blocking(move || runtime.shutdown_timeout(PATIENCE)).await.unwrap();
        self.tap.inner.close().await;
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
