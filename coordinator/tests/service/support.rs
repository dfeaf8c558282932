//! A coordinator with an in-memory broker and a real file, and a worker that a test scripts.

#![allow(dead_code, unreachable_pub, missing_docs)] // each test crate uses only a part of it

use std::collections::VecDeque;
use std::future::Future;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::{Request, StatusCode};
use futures_util::StreamExt;
use http_body_util::BodyExt;
use longshore_coordinator::{Config, Coordinator, StateLocation};
use longshore_core::view::RunView;
use longshore_pipeline::{Pipeline, parse};
use longshore_protocol::broker::memory::MemoryBroker;
use longshore_protocol::broker::{Broker, Consumer, Outgoing};
use longshore_protocol::capabilities::Capabilities;
use longshore_protocol::capacity::Capacity;
use longshore_protocol::control::{Control, ControlMessage};
use longshore_protocol::event::{AttemptId, AttemptResult, Event, EventMessage, Finished, Hello, Phases, Started};
use longshore_protocol::job::{Base, Handover, Job};
use longshore_protocol::output::{Ending, Line, LineData, Offsets, OutputMessage, SEGMENT_BYTES_MAX, Segment, Stream};
use longshore_protocol::secret::PrivateKey;
use longshore_protocol::topology::{Queue, Topology};
use longshore_protocol::{
    EngineId, Epoch, Fence, Incarnation, Outcome, PoolName, RunId, Shard, SnapshotId, WorkerId, wire,
};
use longshore_storage::store::Store;
use longshore_storage::store::log_rows::{Selection, StoredContent};
use longshore_storage::store::sqlite::SqliteStore;
use longshore_wire::logs::parts::{Decoder, LogPart, MEDIA_TYPE};
use serde_json::{Value, json};

use tempfile::TempDir;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tower::ServiceExt;

pub const SHARD: Shard = Shard(0);

/// Far longer than anything here takes: a test that waits so long has failed.
const TIMEOUT: Duration = Duration::from_mins(1);

/// Waits for an event, and fails if it does not come.
pub async fn wait_for<T>(what: &str, future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, future).await.unwrap_or_else(|_| panic!("timed out waiting for {what}"))
}

pub fn pipeline(yaml: &str) -> Pipeline {
    parse("test.yaml", yaml).unwrap_or_else(|errors| panic!("{errors}"))
}

pub const ONE_STEP: &str = "name: one\nsteps:\n  - {name: build, image: busybox, run: echo}\n";
pub const CHAIN: &str = "name: chain\nsteps:\n  - {name: build, image: busybox, run: echo}\n  \
                         - {name: test, from: build, run: echo}\n";

/// A coordinator that can crash and restart.
pub struct Fleet {
    pub dir: TempDir,
    pub broker: MemoryBroker,
    pub router: Router,
    pub configure: fn(&mut Config),
    /// The address at which a standby reaches this coordinator.
    pub advertise: Option<String>,
    running: Option<Running>,
    starts: u64,
}

struct Running {
    task: JoinHandle<()>,
    stop: CancellationToken,
    connection: MemoryBroker,
}

impl Fleet {
    pub async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    pub async fn start_with(configure: fn(&mut Config)) -> Self {
        let mut fleet = Self::stopped(configure);
        fleet.restart().await;
        fleet
    }

    pub fn stopped(configure: fn(&mut Config)) -> Self {
        let dir = TempDir::new().unwrap();
        let router = Router::new();
        Self { dir, broker: MemoryBroker::new(), router, configure, advertise: None, running: None, starts: 0 }
    }

    pub fn file(&self) -> PathBuf {
        self.dir.path().join("state.db")
    }

    pub fn blob_dir(&self) -> PathBuf {
        self.dir.path().join("blobs")
    }

    pub fn config(&self) -> Config {
        let mut config = Config::new("t", StateLocation::Sqlite(self.file()), self.blob_dir());
        // Frequent ticks speed up everything that waits for a number of ticks. The lease stays as long as usual.
        config.tick = Duration::from_millis(50);
        config.core.lease_ticks = 600;
        config.advertise.clone_from(&self.advertise);
        (self.configure)(&mut config);
        config
    }

    pub fn topology(&self) -> Topology {
        Topology::new("t", self.config().lease())
    }

    /// Starts the coordinator and waits until it leads. Releases the epoch that a crashed one held, as if it had
    /// lapsed.
    pub async fn restart(&mut self) {
        assert!(self.running.is_none(), "it is still running");
        if self.starts > 0 {
            let store = SqliteStore::open(&self.file()).await.unwrap();
            store.release_epoch(Epoch(self.starts)).await.unwrap();
            store.close().await;
        }
        let connection = self.broker.another();
        let coordinator = Coordinator::open(self.config(), Arc::new(connection.clone())).await.unwrap();
        self.router = coordinator.router();
        let mut leading = coordinator.leading();
        let stop = CancellationToken::new();
        let run = coordinator.run(stop.clone());
        let task = tokio::spawn(async move { run.await.unwrap() });
        wait_for("the leader", leading.wait_for(|leading| *leading)).await.unwrap();
        self.starts += 1;
        self.running = Some(Running { task, stop, connection });
    }

    /// Like `kill -9`: the coordinator stops wherever it is, and its connection is gone.
    pub async fn crash(&mut self) {
        let Running { task, connection, .. } = self.running.take().expect("it is running");
        task.abort();
        assert!(task.await.unwrap_err().is_cancelled());
        connection.close().await;
    }

    /// Disconnects this coordinator from the broker for good.
    pub async fn disconnect(&self) {
        self.running.as_ref().expect("it is running").connection.close().await;
    }

    pub fn is_down(&self) -> bool {
        self.running.is_none()
    }

    pub async fn stop(&mut self) {
        let Running { task, stop, .. } = self.running.take().expect("it is running");
        stop.cancel();
        wait_for("the end", task).await.unwrap();
    }

    pub async fn submit(&self, run: RunId, pipeline: &Pipeline) -> (StatusCode, Value) {
        self.post("/v1/runs", &json!({ "run": run, "pipeline": pipeline })).await
    }

    pub async fn submitted(&self, yaml: &str) -> RunId {
        let run = RunId::new();
        let (status, body) = self.submit(run, &pipeline(yaml)).await;
        assert_eq!(status, StatusCode::CREATED, "{body}");
        run
    }

    pub async fn post(&self, path: &str, body: &Value) -> (StatusCode, Value) {
        let request = Request::post(path).header("content-type", "application/json");
        json_answer(&self.router, request.body(Body::from(body.to_string())).unwrap()).await
    }

    pub async fn get(&self, path: &str) -> (StatusCode, Value) {
        json_answer(&self.router, Request::get(path).body(Body::empty()).unwrap()).await
    }

    pub async fn text(&self, path: &str) -> Vec<u8> {
        let response = self.router.clone().oneshot(Request::get(path).body(Body::empty()).unwrap()).await.unwrap();
        assert_eq!(response.status(), StatusCode::OK, "{path}");
        wait_for(path, response.into_body().collect()).await.unwrap().to_bytes().to_vec()
    }

    /// Reads a log as a stream of parts, from after the position `last` to the end of the stream.
    pub async fn parts(&self, path: &str, last: Option<&str>) -> Vec<(String, LogPart)> {
        let mut request = Request::get(path).header("accept", format!("{MEDIA_TYPE}, text/event-stream"));
        if let Some(last) = last {
            request = request.header("last-event-id", last);
        }
        let response = self.router.clone().oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
        assert_eq!(response.headers()["content-type"], MEDIA_TYPE, "{path}");
        let mut decoder = Decoder::default();
        decoder.push(&wait_for(path, response.into_body().collect()).await.unwrap().to_bytes());
        std::iter::from_fn(|| decoder.next_part().unwrap()).collect()
    }

    pub async fn show(&self, run: RunId) -> RunView {
        let (status, body) = self.get(&format!("/v1/runs/{run}")).await;
        assert_eq!(status, StatusCode::OK, "{body}");
        serde_json::from_value(body).unwrap()
    }

    pub async fn events(&self, path: &str, last: Option<&str>) -> Events {
        Events::open(&self.router, path, last).await
    }

    /// Waits until a worker has joined. Before that, nothing is dispatched to it.
    pub async fn joined(&self, worker: &str) {
        wait_for("the worker to join", async {
            while !self.get("/v1/workers").await.1["workers"].to_string().contains(&format!("\"{worker}\"")) {
                tokio::task::yield_now().await;
            }
        })
        .await;
    }

    /// Adds a worker that joins but never takes a job.
    pub async fn idle_worker(&self, id: &str, slots: u32) {
        let broker = self.broker.another();
        let topology = self.topology();
        let worker: WorkerId = id.parse().unwrap();
        let pool: PoolName = PoolName::default();
        broker.declare(&topology.of_worker(&worker, &pool)).await.unwrap();
        let version = "0".to_owned();
        let host = "host".to_owned();
        let engine = EngineId::from(format!("engine-{id}"));
        let event = Event::Hello(Hello {
            engine,
            pool,
            slots,
            version,
            host,
            orphan_secs: None,
            datasets: [].into(),
            pull: None,
            records: vec![],
            transfers: false,
            capabilities: Capabilities::NONE,
            capacity: Capacity::default(),
            key: None,
        });
        let incarnation = Incarnation { start: 1, nonce: 7 };
        let body = wire::encode(&EventMessage { worker, incarnation, number: 1, event });
        broker.publish(vec![Outgoing::new(topology.events(SHARD).address(), body)]).await.unwrap();
        self.joined(id).await;
    }

    /// Waits until the run is settled and its logs are closed.
    pub async fn settled(&self, run: RunId) -> RunView {
        let mut events = self.events(&format!("/v1/runs/{run}/events"), None).await;
        while let Some((_, event)) = events.next().await {
            if event["type"] == "end" {
                return self.show(run).await;
            }
        }
        panic!("the event stream ended before the run was settled");
    }
}

pub async fn json_answer(router: &Router, request: Request<Body>) -> (StatusCode, Value) {
    let response = wait_for("an answer", router.clone().oneshot(request)).await.unwrap();
    let status = response.status();
    let body = response.into_body().collect().await.unwrap().to_bytes();
    (status, serde_json::from_slice(&body).unwrap_or(Value::Null))
}

/// A stream of server-sent events.
pub struct Events {
    body: axum::body::BodyDataStream,
    buffer: String,
}

impl Events {
    pub async fn open(router: &Router, path: &str, last: Option<&str>) -> Self {
        let mut request = Request::get(path).header("accept", "text/event-stream");
        if let Some(last) = last {
            request = request.header("last-event-id", last);
        }
        let response = router.clone().oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
        assert_eq!(response.status(), StatusCode::OK, "{path}");
        Self { body: response.into_body().into_data_stream(), buffer: String::new() }
    }

    /// Id and data of the next event; `None` at the end of the stream.
    pub async fn next(&mut self) -> Option<(String, Value)> {
        loop {
            while let Some((event, rest)) = self.buffer.split_once("\n\n") {
                let event = event.to_owned();
                let rest = rest.to_owned();
                self.buffer = rest;
                let field = |name: &str| event.lines().find_map(|line| line.strip_prefix(name).map(str::trim));
                // Comments only keep the connection alive.
                if let Some(data) = field("data:") {
                    let id = field("id:").expect("every event has an id").to_owned();
                    return Some((id, serde_json::from_str(data).unwrap()));
                }
            }
            let chunk = wait_for("an event", self.body.next()).await?.unwrap();
            self.buffer.push_str(std::str::from_utf8(&chunk).unwrap());
        }
    }

    pub async fn rest(mut self) -> Vec<(String, Value)> {
        let mut all = Vec::new();
        while let Some(event) = self.next().await {
            all.push(event);
        }
        all
    }
}

/// The key of every [`ScriptedWorker`].
pub fn worker_key() -> PrivateKey {
    PrivateKey::derive(b"worker")
}

/// A worker whose messages a test sends one by one.
pub struct ScriptedWorker<B: Broker = MemoryBroker> {
    pub broker: B,
    pub topology: Topology,
    pub id: WorkerId,
    pub incarnation: Incarnation,
    pub number: u64,
    pool: Consumer,
    pool2: Consumer,
    own: Consumer,
    control: Consumer,
    /// Unread control messages that arrived in the same broker message as the last one that was read.
    unread: VecDeque<ControlMessage>,
}

impl ScriptedWorker {
    /// Joins the fleet: declares its queues and sends `hello`.
    pub async fn join(fleet: &Fleet, id: &str) -> Self {
        Self::join_over(fleet.broker.another(), fleet.topology(), id).await
    }
}

impl<B: Broker> ScriptedWorker<B> {
    /// Joins through any broker.
    pub async fn join_over(broker: B, topology: Topology, id: &str) -> Self {
        let id: WorkerId = id.parse().unwrap();
        let pool_name = PoolName::default();
        broker.declare(&topology.of_worker(&id, &pool_name)).await.unwrap();
        let consume = async |queue: Queue| broker.consume(&queue, 1).await.unwrap();
        let pool = consume(topology.pool_jobs(SHARD, &pool_name)).await;
        let pool2 = consume(topology.pool2_jobs(SHARD, &pool_name)).await;
        let own = consume(topology.worker_jobs(SHARD, &id)).await;
        let control = consume(topology.control(&id)).await;
        let incarnation = Incarnation { start: 1, nonce: 7 };
        let unread = VecDeque::new();
        let mut worker = Self { broker, topology, id, incarnation, number: 0, pool, pool2, own, control, unread };
        let engine = EngineId::from(format!("engine-{}", worker.id));
        let version = "0".to_owned();
        let host = "host".to_owned();
        worker
            .event(Event::Hello(Hello {
                engine,
                pool: pool_name,
                slots: 4,
                version,
                host,
                orphan_secs: None,
                datasets: [].into(),
                pull: None,
                records: vec![],
                transfers: false,
                capabilities: Capabilities::NONE,
                capacity: Capacity::default(),
                key: Some(worker_key().public()),
            }))
            .await;
        worker
    }

    pub async fn next_job(&mut self) -> Job {
        let delivery = wait_for("a job", async {
            tokio::select! {
                delivery = self.pool.next() => delivery,
                delivery = self.pool2.next() => delivery,
                delivery = self.own.next() => delivery,
            }
        });
        let delivery = delivery.await.expect("the broker is there");
        let job = wire::decode(&delivery.body).unwrap();
        delivery.ack().await.unwrap();
        job
    }

    pub async fn next_control(&mut self) -> ControlMessage {
        if self.unread.is_empty() {
            let delivery = wait_for("a control message", self.control.next()).await.expect("the broker is there");
            self.unread = wire::decode_all(&delivery.body).unwrap().into();
            delivery.ack().await.unwrap();
        }
        self.unread.pop_front().expect("a body has a message")
    }

    /// Waits for a control message of this kind.
    pub async fn control_matching(&mut self, what: impl Fn(&Control) -> bool) -> ControlMessage {
        loop {
            let message = self.next_control().await;
            if what(&message.control) {
                return message;
            }
        }
    }

    pub async fn raw(&self, queue: &Queue, body: Vec<u8>) {
        self.broker.publish(vec![Outgoing::new(queue.address(), body)]).await.unwrap();
    }

    pub async fn event(&mut self, event: Event) {
        self.number += 1;
        self.event_numbered(self.number, event).await;
    }

    pub async fn event_numbered(&self, number: u64, event: Event) {
        let message = EventMessage { worker: self.id.clone(), incarnation: self.incarnation, number, event };
        self.raw(&self.topology.events(SHARD), wire::encode(&message)).await;
    }

    pub async fn output(&self, claim: &AttemptId, lines: Vec<Line>) {
        self.output_with_partial(claim, lines, Vec::new()).await;
    }

    /// Sends complete lines, together with the beginnings of unfinished lines.
    pub async fn output_with_partial(&self, claim: &AttemptId, lines: Vec<Line>, partial: Vec<Segment>) {
        let runs = runs(lines);
        let message = OutputMessage {
            worker: self.id.clone(),
            incarnation: self.incarnation,
            claim: claim.clone(),
            runs,
            partial,
            followed: None,
        };
        self.raw(&self.topology.output(SHARD), wire::encode(&message)).await;
    }

    pub async fn started(&mut self, job: &Job) {
        let claim = claim(job);
        self.event(Event::Accepted(claim.clone())).await;
        let started = Started { claim, prepare_ms: 1, queue_to_start_ms: 1, container: "c".to_owned() };
        self.event(Event::Started(started)).await;
    }

    pub fn result(&self, job: &Job, outcome: Outcome, output: Offsets) -> Finished {
        let fence = Fence { execution: job.execution, attempt: job.attempt, owner: self.id.clone() };
        let committed =
            outcome.is_passed() && matches!(job.handover, Handover::Snapshot | Handover::Live | Handover::Always);
        let snapshot = committed.then(|| SnapshotId::ephemeral(&fence));
        let phases = Phases { prepare_ms: 1, exec_ms: 2, snapshot_ms: u64::from(committed) };
        let result = AttemptResult { output, snapshot, phases, ..AttemptResult::bare(outcome) };
        Finished { claim: claim(job), result }
    }

    pub async fn finished(&mut self, job: &Job, outcome: Outcome, output: Offsets) {
        let finished = self.result(job, outcome, output);
        self.event(Event::Finished(finished)).await;
    }

    /// Runs a job: claims it, writes one line, passes.
    pub async fn run_job(&mut self, job: &Job) {
        if let Base::Parent { snapshot: Some(id), .. } = &job.base {
            assert!(id.as_str().contains(&self.id.to_string()), "{id} is not on this worker's Engine");
        }
        self.started(job).await;
        let lines = vec![line(0, &format!("output of {}", job.step))];
        let output = Offsets { stdout: lines[0].end(), stderr: 0 };
        self.output(&claim(job), lines).await;
        self.finished(job, Outcome::Passed, output).await;
    }
}

/// Joins lines into segments as a worker does: whole lines that were read at the same time share a segment.
fn runs(lines: Vec<Line>) -> Vec<Segment> {
    let mut runs: Vec<Segment> = Vec::new();
    for run in lines.into_iter().map(Segment::from) {
        match runs.last_mut() {
            Some(last)
                if (last.stream, last.end(), last.ending) == (run.stream, run.offset, Ending::Newline)
                    && last.bytes.len() + run.bytes.len() <= SEGMENT_BYTES_MAX =>
            {
                last.bytes.extend(run.bytes);
                last.ending = run.ending;
            }
            _ => runs.push(run),
        }
    }
    runs
}

pub fn claim(job: &Job) -> AttemptId {
    AttemptId { run: job.run, execution: job.execution, attempt: job.attempt }
}

pub fn line(offset: u64, text: &str) -> Line {
    bytes(offset, text.as_bytes())
}

pub fn bytes(offset: u64, data: &[u8]) -> Line {
    Line { stream: Stream::Stdout, offset, at_ms: 1, ending: Ending::Newline, data: LineData(data.to_vec()) }
}

/// The first line and the number of lines of each chunk of a job's log.
pub async fn chunks(store: &dyn Store, job: &Job) -> Vec<(u64, u64)> {
    let selection = Selection { run: job.run, execution: Some(job.execution), attempt: Some(job.attempt) };
    let rows = store.log_rows(&selection, 0, 16).await.unwrap();
    let chunks = rows.iter().filter_map(|row| match row.content {
        StoredContent::Sealed(chunk) if chunk.first_line == row.first_line => Some((chunk.first_line, chunk.lines)),
        _ => None,
    });
    chunks.collect()
}
