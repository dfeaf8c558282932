//! One of several hosts: a worker beside any Engine, with a scripted coordinator of its own.

use std::sync::Arc;

use longshore_engine::Engine;
use longshore_fake_engine::FakeEngine;
use longshore_protocol::control::{Control, ControlMessage};
use longshore_protocol::event::{Event, Finished};
use longshore_protocol::job::{Base, Handover, Job};
use longshore_protocol::transfer::{Fetch, Location, Push, Transfer, TransferEnd, TransferFault};
use longshore_protocol::{Incarnation, SnapshotId, WorkerId, wire};
use longshore_worker::{Config, Worker, WorkerError};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::fleet::{Fleet, PATIENCE};

pub(crate) struct Host {
    pub(crate) fleet: Fleet,
    /// The image of this host's steps.
    pub(crate) base: &'static str,
    steps: u32,
    id: WorkerId,
    incarnation: Incarnation,
    shutdown: CancellationToken,
    running: JoinHandle<Result<(), WorkerError>>,
}

impl Host {
    pub(crate) async fn fake(configure: impl FnOnce(&mut Config)) -> Self {
        let engine = FakeEngine::default();
        let mut host = Self::start(engine.clone(), configure).await;
        host.fleet.engine = engine;
        host
    }

    pub(crate) async fn start(engine: impl Engine, configure: impl FnOnce(&mut Config)) -> Self {
        let mut fleet = Fleet::new().await;
        let mut config = Config { parked_max: Some(0), ..fleet.config() };
        configure(&mut config);
        let worker = Worker::open(config, Arc::new(fleet.broker.another()), engine).await.unwrap();
        let id = worker.id().clone();
        let incarnation = worker.incarnation();
        let shutdown = CancellationToken::new();
        let running = tokio::spawn(worker.run(shutdown.clone()));
        assert!(matches!(fleet.event().await, Event::Hello(hello) if hello.transfers));
        Self { fleet, base: "base", steps: 0, id, incarnation, shutdown, running }
    }

    pub(crate) fn job(&mut self, parent: Option<&Finished>, script: &str) -> Job {
        self.steps += 1;
        let name = format!("step-{}", self.steps);
        match parent {
            Some(parent) => self.fleet.child(&name, script, parent),
            None => {
                Job { base: Base::Image { reference: self.base.into(), pinned: None }, ..self.fleet.job(&name, script) }
            }
        }
    }

    /// Runs a step and commits its files.
    pub(crate) async fn commit(&mut self, parent: Option<&Finished>, script: &str) -> Finished {
        let job = Job { handover: Handover::Snapshot, ..self.job(parent, script) };
        let (finished, _) = self.fleet.run_and_read(&job).await;
        assert!(finished.result.outcome.is_passed(), "{finished:?}");
        finished
    }

    /// Runs a script as a child step of `parent`, and returns its output.
    pub(crate) async fn output(&mut self, parent: &Finished, script: &str) -> String {
        let job = self.job(Some(parent), script);
        let (finished, output) = self.fleet.run_and_read(&job).await;
        assert!(finished.result.outcome.is_passed(), "{finished:?}");
        output
    }

    pub(crate) async fn order(&self, control: Control) {
        let epoch = self.fleet.epoch;
        let worker = self.id.clone();
        let incarnation = self.incarnation;
        let message = ControlMessage { epoch, worker, incarnation, control };
        self.fleet.publish(&self.fleet.topology.control(&self.id), wire::encode(&message)).await;
    }

    /// Waits until the worker has read all control messages. No other event may come first.
    pub(crate) async fn sync(&mut self) {
        self.order(Control::Sync).await;
        let event = self.fleet.event().await;
        assert!(matches!(event, Event::Records { .. }), "{event:?}");
    }

    pub(crate) async fn answer(&mut self) -> Transfer {
        match self.fleet.event().await {
            Event::Transfer(transfer) => transfer,
            other => panic!("a transfer was expected, not {other:?}"),
        }
    }

    pub(crate) async fn order_push(&self, snapshot: SnapshotId, whole: bool) {
        self.order(Control::Push(Push { snapshot, base: self.base.into(), whole, may_exchange: true })).await;
    }

    pub(crate) async fn order_fetch(&self, pushed: &Transfer) {
        let snapshot = pushed.snapshot.clone();
        let from = location(pushed);
        self.order(Control::Fetch(Fetch { snapshot, base: self.base.into(), built_from: Vec::new(), from })).await;
    }

    pub(crate) async fn push(&mut self, step: &Finished) -> Transfer {
        self.order_push(snapshot(step), false).await;
        self.answer().await
    }

    pub(crate) async fn fetch(&mut self, pushed: &Transfer) -> Transfer {
        self.order_fetch(pushed).await;
        self.answer().await
    }

    pub(crate) async fn stop(self) {
        self.shutdown.cancel();
        tokio::time::timeout(PATIENCE, self.running).await.expect("it stops").unwrap().unwrap();
    }
}

pub(crate) fn snapshot(step: &Finished) -> SnapshotId {
    step.result.snapshot.clone().unwrap()
}

pub(crate) fn location(transfer: &Transfer) -> Location {
    let TransferEnd::Pushed { to } = &transfer.end else { panic!("not pushed: {transfer:?}") };
    to.clone()
}

pub(crate) fn fault(transfer: &Transfer) -> TransferFault {
    let TransferEnd::Failed { fault, .. } = &transfer.end else { panic!("not failed: {transfer:?}") };
    *fault
}
