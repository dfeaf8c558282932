//! The work of the soak: pushes to a repository, runs of rows, and sandboxes. Clients repeat what a fault has broken.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use longshore_client::{Client, Transport};
use longshore_core::view::RunOutcome;
use longshore_fake_forge::{Dialect, FakeForge, Hosted, signature};
use longshore_tests::Fleet;
use longshore_wire::repositories::requests::RepositoryView;
use serde_json::json;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use crate::client;
use crate::cluster::PATIENCE;
use crate::failure::{Failure, Result};
use crate::rows::fleet::submit::pipeline;
use crate::simulated::{IMAGE, Script};
use crate::testbed::Testbed;

/// How often a client asks again.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// A request that takes longer has met a fault.
const REQUEST_MAX: Duration = Duration::from_mins(1);

const STEPS_PER_PUSH: usize = 10;

/// How much work there is.
struct Size {
    branches: u32,
    rows: usize,
    sandboxes: u32,
    /// How long a push's steps print, a sandbox lives, and a run of rows is from the next.
    seconds: u64,
}

impl Size {
    fn of(testbed: &Testbed) -> Self {
        let workers = testbed.workers();
        let share = |per: usize| u32::try_from(workers.div_ceil(per)).unwrap_or(u32::MAX);
        Self { branches: share(100), rows: workers.div_ceil(4), sandboxes: share(20), seconds: testbed.size(20, 2) }
    }

    fn period(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }
}

pub(super) struct Work {
    size: Size,
    fleet: Arc<Fleet>,
    http: reqwest::Client,
    repository: Hosted,
    /// The URL of the repository's webhook.
    hook: String,
    pushes: Cell<u64>,
    rows: Cell<usize>,
    sandboxes: Cell<u64>,
    refused: Cell<u64>,
    _forge: FakeForge,
}

impl Work {
    /// Starts a Git host, and connects its repository.
    pub(super) async fn connect(testbed: &Testbed, fleet: Arc<Fleet>) -> Result<Self> {
        let forge = FakeForge::start(Dialect::Gitea).await;
        let repository = forge.create("acme/app");
        repository.git.commit("main", &[]);
        let http = client::http()?;
        let request = json!({ "url": repository.url(), "access": { "token": "token" } });
        let answer = http.post(fleet.url("/v1/repositories")).json(&request).send().await?.text().await?;
        let added: RepositoryView = serde_json::from_str(&answer).map_err(|_| Failure::new(answer))?;
        let hook = fleet.url(&format!("/v1/repositories/{}/deliveries", added.repository.id));
        let (pushes, rows, sandboxes, refused) = Default::default();
        Ok(Self {
            size: Size::of(testbed),
            fleet,
            http,
            repository,
            hook,
            pushes,
            rows,
            sandboxes,
            refused,
            _forge: forge,
        })
    }

    pub(super) fn describe(testbed: &Testbed) -> String {
        let Size { branches, rows, sandboxes, seconds } = Size::of(testbed);
        format!(
            "{branches} branches on a fake Git host each get a push as soon as the last one has its status. A push runs \
             {STEPS_PER_PUSH} steps that print a line a second for {seconds} s. A run of {rows} rows starts every \
             {seconds} s, and {sandboxes} clients each replace a sandbox as often."
        )
    }

    /// Works until `stop`, and finishes what has begun. Returns what was done, in words.
    pub(super) async fn run(&self, stop: &CancellationToken) -> Result<String> {
        let Size { branches, sandboxes, .. } = self.size;
        tokio::try_join!(
            try_join_all((0..branches).map(|branch| self.push(branch, stop))),
            self.run_rows(stop),
            try_join_all((0..sandboxes).map(|client| self.use_sandboxes(client, stop)))
        )?;
        let [pushes, sandboxes, refused] = [&self.pushes, &self.sandboxes, &self.refused].map(Cell::get);
        if sandboxes <= refused {
            return Err(Failure::new(format!("{sandboxes} sandboxes were created, and {refused} refused")));
        }
        Ok(format!("{pushes} pushes, {} rows, {sandboxes} sandboxes and {refused} refused ones", self.rows.get()))
    }

    async fn push(&self, number: u32, stop: &CancellationToken) -> Result<()> {
        let branch = format!("refs/heads/branch-{number}");
        let script = Script { lines: self.size.seconds, every_ms: 1000, is_gated: false };
        let file = format!("on: push\n{}", pipeline(STEPS_PER_PUSH, script));
        sleep(self.size.period() * number / self.size.branches).await;
        while !stop.is_cancelled() {
            self.pushes.update(|pushes| pushes + 1);
            let files = [(".longshore/ci.yaml", file.as_str()), ("number", &self.pushes.get().to_string())];
            let commit = self.repository.git.commit(&branch, &files);
            let body = json!({ "ref": branch, "after": commit }).to_string();
            let signed = signature(&self.repository.webhook_secret(), body.as_bytes());
            client::until("a push is delivered", LOOK_EVERY, PATIENCE, async || {
                let request = self.http.post(&self.hook).header("x-github-event", "push").timeout(REQUEST_MAX);
                let answer = request.header("x-hub-signature-256", &signed).body(body.clone()).send().await;
                Ok(answer.and_then(reqwest::Response::error_for_status).ok())
            })
            .await?;
            let verdict = client::until(&format!("{commit} has a status"), LOOK_EVERY, PATIENCE, async || {
                let state = self.repository.state();
                let last = state.statuses.iter().rfind(|status| status["sha"] == commit.as_str());
                Ok(last.filter(|status| status["state"] != "pending").cloned())
            })
            .await?;
            if verdict["state"] != "success" {
                return Err(Failure::new(format!("a push got the status {verdict}")));
            }
        }
        Ok(())
    }

    async fn run_rows(&self, stop: &CancellationToken) -> Result<()> {
        let (rows, script) = (self.size.rows, Script { lines: 3, every_ms: 500, is_gated: false });
        let pipeline =
            format!("name: rows\nsteps: [{{name: s, image: '{IMAGE}', for_each: {{range: {rows}}}, run: {script}}}]");
        while !stop.is_cancelled() {
            let next = Instant::now() + self.size.period();
            passes(&self.fleet, &pipeline).await?;
            self.rows.update(|all| all + rows);
            stop.run_until_cancelled(sleep_until(next)).await;
        }
        Ok(())
    }

    async fn use_sandboxes(&self, number: u32, stop: &CancellationToken) -> Result<()> {
        let api = Client::new(Transport::http(&self.fleet.url(""), None)?);
        let wanted = json!({ "templateID": IMAGE, "timeout": 3 * self.size.seconds, "allow_internet_access": false });
        sleep(self.size.period() * number / self.size.sandboxes).await;
        while !stop.is_cancelled() {
            let created = timeout(REQUEST_MAX, api.create_sandbox(&wanted, None)).await;
            stop.run_until_cancelled(sleep(self.size.period())).await;
            let Ok(Ok(sandbox)) = created else {
                self.refused.update(|refused| refused + 1);
                continue;
            };
            self.sandboxes.update(|all| all + 1);
            // If a fault breaks this request, the sandbox's timeout ends it.
            let _ = timeout(REQUEST_MAX, api.kill_sandbox(&sandbox.id)).await;
        }
        Ok(())
    }
}

/// Submits a pipeline and waits until it has passed, whatever fails meanwhile.
pub(super) async fn passes(fleet: &Fleet, pipeline: &str) -> Result<()> {
    let (http, request) = (client::http()?, client::prepare(pipeline)?);
    let run = request.run;
    client::until(&format!("{run} is accepted"), LOOK_EVERY, PATIENCE, async || {
        let answer = timeout(REQUEST_MAX, request.clone().post(&http, fleet)).await;
        Ok(matches!(answer, Ok(Ok(answer)) if answer.status().is_success()).then_some(()))
    })
    .await?;
    let outcome = client::until(&format!("{run} ends"), LOOK_EVERY, PATIENCE, async || {
        let Ok(Ok(view)) = timeout(REQUEST_MAX, client::view(fleet, run)).await else { return Ok(None) };
        Ok(view.summary.outcome)
    })
    .await?;
    if outcome == RunOutcome::Passed { Ok(()) } else { Err(Failure::new(format!("{run} has ended as {outcome:?}"))) }
}
