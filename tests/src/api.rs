//! A fleet as its users see it: by the coordinator's API, the command line, and the workers' metrics.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use longshore_core::view::WorkerView;
use longshore_protocol::RunId;
use longshore_wire::runs::SubmitRequest;
use reqwest::{RequestBuilder, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::io::AsyncWriteExt as _;

use crate::fleet::Fleet;
use crate::process::{self, Process};
use crate::run::Run;
use crate::wait::poll;

/// The interval for polling workers. There is no event for their changes, and heartbeats update them about once a
/// second.
const LOOK_EVERY: Duration = Duration::from_millis(100);

impl Fleet {
    /// Submits a pipeline.
    pub async fn submit(&self, pipeline: &str) -> Run<'_> {
        self.submit_as(RunId::new(), pipeline).await
    }

    /// Submits a pipeline under this id. Like a real client, retries while the coordinator is paused for a full disk.
    pub async fn submit_as(&self, run: RunId, pipeline: &str) -> Run<'_> {
        let plan = longshore_pipeline::parse("test.yaml", pipeline)
            .unwrap_or_else(|diagnostics| panic!("{diagnostics}\n{diagnostics:?}"));
        let request = SubmitRequest { run: Some(run), pipeline: plan };
        let is_taken = || async {
            let response = self.http.post(self.url(request.path())).json(&request).send().await;
            let response = response.expect("the coordinator answers");
            let status = response.status();
            let text = response.text().await.expect("a body");
            assert!(status.is_success() || text.contains("disk_full"), "{status}: {text}");
            status.is_success()
        };
        assert!(poll(LOOK_EVERY, is_taken).await, "the coordinator's disk stays full");
        self.remember(run);
        Run::new(self, run)
    }

    /// Writes a pipeline file into this test's directory.
    pub fn write_pipeline(&self, name: &str, pipeline: &str) -> PathBuf {
        let file = self.dir().join(format!("{name}.yaml"));
        std::fs::write(&file, pipeline).expect("writable");
        file
    }

    /// Runs `longshore submit FILE`, which exits when the coordinator has taken the run.
    pub fn submit_file(&self, file: &Path) -> (RunId, Process) {
        self.submit_by_command(file, &[])
    }

    /// Runs `longshore submit FILE --watch`, which exits when the run is settled.
    pub fn submit_and_watch(&self, file: &Path) -> (RunId, Process) {
        self.submit_by_command(file, &["--watch"])
    }

    /// Runs `longshore submit FILE FLAGS`.
    pub fn submit_by_command(&self, file: &Path, flags: &[&str]) -> (RunId, Process) {
        let run = RunId::new();
        let id = run.to_string();
        let url = self.url("");
        let file = file.display().to_string();
        let mut args = [&["submit", "--run-id", &id, "--coordinator", &url, &file], flags].concat();
        args.extend(self.token.iter().flat_map(|token| ["--token", token]));
        self.remember(run);
        let args: Vec<String> = args.into_iter().map(str::to_owned).collect();
        (run, Process::start(&format!("submit {run}"), &args))
    }

    fn remember(&self, run: RunId) {
        self.runs.lock().expect("no panic while it is held").push(run);
    }

    /// Hides the runs that the coordinator has deleted from the checker. Returns the others.
    pub async fn forget_deleted_runs(&self) -> Vec<RunId> {
        let mut kept = Vec::new();
        for run in self.runs() {
            let answer = self.http.get(self.url(&format!("/v1/runs/{run}"))).send().await;
            if answer.expect("the coordinator answers").status() != StatusCode::NOT_FOUND {
                kept.push(run);
            }
        }
        self.runs.lock().expect("no panic while it is held").clone_from(&kept);
        kept
    }

    /// Runs `longshore ARGS` as a client of this fleet and returns its output. It must succeed.
    pub async fn cli(&self, args: &[&str]) -> String {
        let args: Vec<String> = args.iter().map(|arg| (*arg).to_owned()).collect();
        let mut env = vec![("LONGSHORE_COORDINATOR".to_owned(), self.url(""))];
        env.extend(self.token.clone().map(|token| ("LONGSHORE_TOKEN".to_owned(), token)));
        let (code, lines) = Process::start_with(&args[0], &args, &env, &[]).exits().await;
        let output = lines.join("\n");
        assert_eq!(code, 0, "longshore {args:?}: {output}");
        output
    }

    /// Runs `longshore secret set NAME` with the value on its standard input.
    pub async fn set_secret(&self, name: &str, value: &str) {
        let mut command = process::command(&[]);
        command.args(["secret", "set", name]).env("LONGSHORE_COORDINATOR", self.url(""));
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("longshore starts");
        child.stdin.take().expect("piped above").write_all(value.as_bytes()).await.expect("it reads the value");
        let output = child.wait_with_output().await.expect("a child");
        assert!(output.status.success(), "longshore secret set {name}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// Runs `longshore get RUN STEP` into a new directory, and returns the directory.
    pub async fn download(&self, run: RunId, step: &str) -> PathBuf {
        let dir = self.dir().join(format!("outputs-{}", uuid::Uuid::new_v4().simple()));
        self.cli(&["get", &run.to_string(), step, "-o", &dir.display().to_string()]).await;
        dir
    }

    /// A run that was submitted before.
    pub fn run(&self, run: RunId) -> Run<'_> {
        Run::new(self, run)
    }

    /// Every worker as the coordinator shows it.
    pub async fn worker_views(&self) -> Vec<WorkerView> {
        let mut page: Value = self.get("/v1/workers").await;
        serde_json::from_value(page["workers"].take()).unwrap_or_else(|e| panic!("/v1/workers: {e}: {page}"))
    }

    /// Waits until the coordinator's view of the workers satisfies a condition.
    pub async fn until_workers(&self, what: &str, holds: impl Fn(&[WorkerView]) -> bool) {
        let reached = poll(LOOK_EVERY, || async { holds(&self.worker_views().await) }).await;
        assert!(reached, "the coordinator does not see {what}: {:?}", self.worker_views().await);
    }

    /// Waits until a worker's metric, summed over its labels, satisfies a condition.
    pub async fn until_metric(&self, worker: &str, metric: &str, holds: impl Fn(f64) -> bool) {
        let reached = poll(LOOK_EVERY, || async { holds(self.worker_metric(worker, metric).await) }).await;
        assert!(reached, "{metric} of {worker} is {}", self.worker_metric(worker, metric).await);
    }

    /// A worker's metric, summed over its labels.
    pub async fn worker_metric(&self, worker: &str, metric: &str) -> f64 {
        let text = body_of(self.http.get(format!("http://{}/metrics", self.worker_metrics(worker)))).await;
        let lines = text.lines().filter(|line| line.split(['{', ' ']).next() == Some(metric));
        lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
    }

    /// The address at which a worker serves its metrics.
    pub fn worker_metrics(&self, name: &str) -> &str {
        &self.workers[name].metrics
    }

    /// The URL of a path of the coordinator's API.
    pub fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.address)
    }

    pub(crate) async fn get<T: DeserializeOwned>(&self, path: &str) -> T {
        let text = body_of(self.http.get(self.url(path))).await;
        serde_json::from_str(&text).unwrap_or_else(|e| panic!("{path}: {e}: {text}"))
    }

    pub(crate) async fn post(&self, path: &str, body: &Value) {
        body_of(self.http.post(self.url(path)).json(body)).await;
    }
}

/// Sends the request, which must succeed, and returns the response body.
pub async fn body_of(request: RequestBuilder) -> String {
    let response = request.send().await.expect("the server answers");
    let url = response.url().clone();
    let status = response.status();
    let text = response.text().await.expect("a body");
    assert!(status.is_success(), "{url}: {status}: {text}");
    text
}
