//! A small run starts soon beside a large one. Coordinator and worker are real, broker and Engine are fakes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use longshore_coordinator::{Coordinator, StateLocation};
use longshore_core::view::{RunOutcome, RunView, StepPhase, StepView};
use longshore_documents::accounts::Tokens;
use longshore_fake_engine::FakeEngine;
use longshore_protocol::RunId;
use longshore_protocol::broker::memory::MemoryBroker;
use longshore_wire::runs::RunEvent;
use longshore_worker::{BlobSource, Worker};
use serde_json::json;
use tokio_util::sync::CancellationToken;

const SLOTS: u32 = 4;

/// The duration of each step of the large run. The time limits below are multiples of it.
const STEP_SECS: u64 = 10;

/// Far longer than the test takes.
const PATIENCE: Duration = Duration::from_mins(2);

/// The coordinator's API. Each tenant's token is its name.
struct Api {
    http: reqwest::Client,
    url: String,
}

impl Api {
    async fn submit(&self, tenant: &str, pipeline: &str) -> RunId {
        let run = RunId::new();
        let plan = longshore_pipeline::parse("p.yaml", pipeline).unwrap_or_else(|errors| panic!("{errors}"));
        let request = self.http.post(format!("{}/v1/runs", self.url)).bearer_auth(tenant);
        let body = serde_json::to_vec(&json!({ "run": run, "pipeline": plan })).unwrap();
        let answer = request.header("content-type", "application/json").body(body).send().await.unwrap();
        assert!(answer.status().is_success(), "{}", answer.text().await.unwrap());
        run
    }

    async fn view(&self, tenant: &str, run: RunId) -> RunView {
        let request = self.http.get(format!("{}/v1/runs/{run}", self.url)).bearer_auth(tenant);
        request.send().await.unwrap().json().await.unwrap()
    }

    /// Follows a run until an event makes `seen` true.
    async fn until(&self, tenant: &str, run: RunId, mut seen: impl FnMut(RunEvent) -> bool) {
        let request = self.http.get(format!("{}/v1/runs/{run}/events", self.url)).bearer_auth(tenant);
        let mut body = request.send().await.unwrap().bytes_stream();
        let mut buffer = String::new();
        while let Some(chunk) = body.next().await {
            buffer.push_str(std::str::from_utf8(&chunk.unwrap()).unwrap());
            while let Some((event, rest)) = buffer.split_once("\n\n") {
                let data = event.lines().find_map(|line| line.strip_prefix("data:"));
                let over = data.is_some_and(|data| seen(serde_json::from_str(data).unwrap()));
                buffer = rest.to_owned();
                if over {
                    return;
                }
            }
        }
        panic!("the stream of events ended early");
    }
}

const SMALL_PIPELINE: &str = "name: small\ndefaults: {image: i}\nsteps:\n  - {name: a, run: 'true'}\n  \
                              - {name: b, from: a, run: 'true'}\n  - {name: c, needs: [b], run: 'true'}\n";

fn large_pipeline() -> String {
    let numbers: Vec<String> = (0..10_000).map(|n| n.to_string()).collect();
    format!(
        "name: large\nsteps:\n  - {{name: s, image: i, matrix: {{n: [{}]}}, run: sleep {STEP_SECS}}}\n",
        numbers.join(", ")
    )
}

/// Waits until the steps of this run have all slots of the worker.
async fn all_slots_busy(api: &Api, run: RunId) {
    let mut running = BTreeSet::new();
    api.until("big", run, |event| {
        let steps = match event {
            RunEvent::View { view } => view.steps,
            RunEvent::Step { step } => vec![step],
            _ => Vec::new(),
        };
        let is_running = |step: &StepView| step.phase == StepPhase::Running;
        running.extend(steps.into_iter().filter(is_running).map(|step| step.step));
        running.len() >= SLOTS as usize
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_of_three_steps_starts_within_the_length_of_one_step_beside_a_run_of_ten_thousand() {
    let dir = tempfile::tempdir().unwrap();
    let broker = MemoryBroker::new();
    let state = StateLocation::Sqlite(dir.path().join("state.db"));
    let mut config = longshore_coordinator::Config::new("fair", state, dir.path().join("blobs"));
    config.listen = Some(([127, 0, 0, 1], 0).into());
    config.tokens = Tokens::new(["big", "small"].map(|tenant| (tenant.to_owned(), tenant.to_owned())));
    let coordinator = Coordinator::open(config, Arc::new(broker.another())).await.unwrap();
    let url = format!("http://{}", coordinator.local_addr().unwrap());
    let shutdown = CancellationToken::new();
    let coordinator = tokio::spawn(coordinator.run(shutdown.clone()));
    let blobs = BlobSource::Http { coordinator: url.clone(), token: Some("big".to_owned()) };
    let config = longshore_worker::Config {
        slots: SLOTS,
        ..longshore_worker::Config::new("fair", dir.path().join("worker"), blobs)
    };
    let worker = Worker::open(config, Arc::new(broker.another()), FakeEngine::new("fake")).await.unwrap();
    let worker = tokio::spawn(worker.run(shutdown.clone()));
    let api = Api { http: longshore_protocol::http::plain().no_proxy().build().unwrap(), url };

    let big = api.submit("big", &large_pipeline()).await;
    tokio::time::timeout(PATIENCE, all_slots_busy(&api, big)).await.expect("all slots are busy");
    let run = api.submit("small", SMALL_PIPELINE).await;
    tokio::time::timeout(PATIENCE, api.until("small", run, |event| event == RunEvent::End)).await.expect("it ends");
    let view = api.view("small", run).await;
    assert_eq!(view.summary.outcome, Some(RunOutcome::Passed));
    let submitted = view.summary.submitted_at_ms;
    let waited = view.steps[0].attempts[0].started_at_ms.unwrap() - submitted;
    let took = view.summary.settled_at_ms.unwrap() - submitted;
    println!(
        "beside 10,000 steps of {STEP_SECS} s on {SLOTS} slots, the run of three steps started after {waited} ms \
         and settled after {took} ms"
    );
    let big = api.view("big", big).await;
    assert!(big.summary.steps_settled < 1_000, "the large run is still going");
    // Extra time for the coordinator and the worker, on a machine that is also running other tests.
    let overhead = 8_000;
    assert!(waited <= STEP_SECS * 1_000 + overhead, "it started after {waited} ms");
    shutdown.cancel();
    worker.await.unwrap().unwrap();
    coordinator.await.unwrap().unwrap();
}
