//! A fleet that serves the jobs of one repository.

use std::time::Duration;

use longshore_documents::repositories::RepositoryConfig;
use longshore_documents::secrets::{SecretSource, SecretsKey};
use longshore_fake_engine::{Caller, Played, Supervisors};
use longshore_fake_forge::{Dialect, FakeForge, Hosted, Scripts, signature};
use longshore_memory_fleet::{Answer, Fleet, Method, eventually, until, within};
use longshore_protocol::RunId;
use longshore_supervisor::calls::{Call, Program};
use longshore_test_kit::wait::PATIENCE;
use parking_lot::Mutex;
use serde_json::{Value, json};
use sqlx::sqlite::{SqliteConnectOptions, SqlitePool};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time;

use crate::actions::Actions;

/// How far the clock jumps at once. The fleet works in between, so no request times out because of the jumps.
const JUMP: Duration = Duration::from_secs(1);

/// The worker has room for a thousand runners.
const MEMORY_BYTES: u64 = 256 << 30;

pub(crate) struct World {
    pub(crate) fleet: Fleet,
    pub(crate) forge: FakeForge,
    pub(crate) hosted: Hosted,
    pub(crate) actions: Actions,
    pub(crate) scripts: Scripts,
    pub(crate) supervisors: Supervisors,
    /// The connections with which the coordinator waits for requests to the cache.
    pub(crate) relays: tokio::sync::Mutex<UnboundedReceiver<Caller>>,
    /// The repository's path in the coordinator's API.
    pub(crate) path: String,
    programs: Mutex<Vec<Played>>,
    database: SqlitePool,
    http: reqwest::Client,
}

pub(crate) struct Runner {
    /// The Git host's id of the runner.
    pub(crate) id: u64,
    pub(crate) program: Played,
    /// What the coordinator has stored about the runner.
    pub(crate) record: Value,
}

impl World {
    /// Starts a fleet whose policy has the labels `small` and `tall`, for a repository without pull requests.
    pub(crate) async fn start(dialect: Dialect) -> Self {
        let builder = Fleet::builder().sandboxes().coordinator(|config, site| {
            config.secrets = SecretSource::Stored(SecretsKey::new(&[b'k'; 64]).unwrap());
            let dir = site.dir.join("mirrors");
            config.repositories = Some(RepositoryConfig { dir, public_url: Some(site.url()), bytes_max: 1 << 30 });
        });
        let fleet = builder.worker(|config, _| config.memory_bytes = Some(MEMORY_BYTES)).start().await;
        let supervisors = fleet.engine(0).play_supervisors(|_| Program::default());
        let relays = supervisors.divert(|call| matches!(call, Call::Port(_))).into();
        let scripts = Scripts::play(&supervisors);
        let forge = FakeForge::start(dialect).await;
        let hosted = forge.create("acme/app");
        hosted.git.commit("main", &[("README", "text")]);
        hosted.state().about["has_pull_requests"] = false.into();
        let actions = Actions::serve(&forge);
        std::fs::write(fleet.dir().join("runner"), "program").unwrap();
        let programs = Mutex::default();
        let database = SqlitePool::connect_lazy_with(SqliteConnectOptions::new().filename(fleet.site().database()));
        let mut world = Self {
            fleet,
            forge,
            hosted,
            actions,
            scripts,
            supervisors,
            relays,
            path: String::new(),
            programs,
            database,
            http: longshore_protocol::http::plain().no_proxy().build().unwrap(),
        };
        world.set_policy(&json!({})).await;
        world.path = format!("/v1/repositories/{}", world.connect(json!({})).await["id"].as_str().unwrap());
        until("the jobs are listed", async || !world.jobs().await.is_null()).await;
        world
    }

    /// Ends all jobs and turns runners off. Checks that no runner stays registered or recorded.
    pub(crate) async fn check_and_stop(self) {
        self.actions.conclude_all();
        self.connect(Value::Null).await;
        for program in self.programs.lock().iter() {
            program.exit(0);
        }
        let has_ended = async || {
            self.hint().await;
            self.documents("runners_view").await.is_empty()
        };
        self.skip_until("the dispatcher has ended", has_ended).await;
        assert_eq!(json!([self.actions.runners(), self.documents("runner").await]), json!([[], []]));
        self.fleet.check_and_stop().await;
    }

    /// `fields` replace those of the usual `runners`.
    pub(crate) async fn set_policy(&self, fields: &Value) {
        let label = json!({ "image": "runner", "memory": "256MiB" });
        let program = self.fleet.dir().join("runner");
        let mut runners = json!({ "labels": { "small": label, "tall": label }, "gitea": program });
        runners.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        let pools = json!({ "*": { "networks": ["none", "allow", "internet"] } });
        self.fleet.put("/v1/policy", &json!({ "pools": pools, "runners": runners })).await.ok();
    }

    pub(crate) async fn connect(&self, runners: Value) -> Value {
        let request = json!({ "url": self.hosted.url(), "access": { "token": "secret" }, "runners": runners });
        self.fleet.post("/v1/repositories", &request).await.ok().json()
    }

    /// Delivers the webhook that says that some job has changed.
    pub(crate) async fn hint(&self) {
        let request = self.fleet.anonymous(Method::POST, &format!("{}/deliveries", self.path));
        let signed = request.header("x-hub-signature-256", signature(&self.hosted.webhook_secret(), b"{}"));
        Answer::of(signed.header("x-github-event", "workflow_job").body("{}")).await.ok();
    }

    /// See [`Actions::queue`].
    pub(crate) async fn queue(&self, fields: Value) -> u64 {
        let job = self.actions.queue(&fields);
        self.hint().await;
        // The dispatcher would otherwise wait out the gap between two lists.
        jump().await;
        job
    }

    /// Waits for the next runner program.
    pub(crate) async fn runner(&self) -> Runner {
        let program = within("a runner starts", self.supervisors.started(|start| start.tag.is_some())).await;
        self.programs.lock().push(program.clone());
        let registration: Value = serde_json::from_str(&program.start.env["LONGSHORE_REGISTRATION"]).unwrap();
        let id = registration["id"].as_u64().unwrap();
        Runner { id, program, record: self.record(id).await.unwrap() }
    }

    /// Queues a job, and gives it to the next runner.
    pub(crate) async fn begin(&self, fields: Value) -> (u64, Runner) {
        let job = self.queue(fields).await;
        let runner = self.runner().await;
        self.actions.assign(job, runner.id);
        (job, runner)
    }

    /// Ends a job and its program, and returns the outcome of the runner's run.
    pub(crate) async fn finish(&self, job: u64, runner: &Runner, conclusion: &str) -> Value {
        self.actions.conclude(job, conclusion);
        runner.program.exit(0);
        until("the runner is gone", async || self.is_gone(runner).await).await;
        self.outcome(runner).await
    }

    /// Runs a job to its end, and returns its runner.
    pub(crate) async fn run(&self, fields: Value, conclusion: &str) -> Runner {
        let (job, runner) = self.begin(fields).await;
        self.finish(job, &runner, conclusion).await;
        runner
    }

    pub(crate) async fn outcome(&self, runner: &Runner) -> Value {
        let run: RunId = serde_json::from_value(runner.record["run"].clone()).unwrap();
        json!(self.fleet.settled(run).await.summary.outcome)
    }

    pub(crate) async fn is_gone(&self, runner: &Runner) -> bool {
        self.record(runner.id).await.is_none()
    }

    /// What the API says about the repository's jobs.
    pub(crate) async fn jobs(&self) -> Value {
        self.fleet.get(&self.path).await.ok().json()["jobs"].take()
    }

    /// Waits until the queued job with this name has a reason that begins with `words`, and returns that reason.
    pub(crate) async fn reason(&self, name: &str, words: &str) -> String {
        eventually(words, async || {
            self.hint().await;
            let jobs = self.jobs().await;
            let queued = jobs["queued"].as_array()?.iter().find(|it| it["job"]["name"] == name)?;
            queued["reason"].as_str().filter(|reason| reason.starts_with(words)).map(str::to_owned)
        })
        .await
    }

    pub(crate) async fn until_busy(&self, count: u64) {
        self.hint().await;
        until("the runners are busy", async || self.jobs().await["busy"] == count).await;
    }

    /// The signals that runner programs have got.
    pub(crate) fn signals(&self) -> Vec<u8> {
        self.supervisors.calls(|call| if let Call::SignalAlone { signal, .. } = call { Some(*signal) } else { None })
    }

    /// Lets the clock jump until a condition holds.
    pub(crate) async fn skip_until(&self, what: &str, mut holds: impl AsyncFnMut() -> bool) {
        let began = std::time::Instant::now();
        while !holds().await {
            assert!(began.elapsed() < PATIENCE, "waited in vain until {what}");
            self.skip_second().await;
        }
    }

    /// Lets the clock jump once.
    pub(crate) async fn skip_second(&self) {
        jump().await;
        // These two round trips slow the clock down on a busy machine.
        self.jobs().await;
        Answer::of(self.http.get(&self.forge.root)).await;
    }

    /// The stored documents of a kind.
    pub(crate) async fn documents(&self, kind: &str) -> Vec<Value> {
        let query = sqlx::query_scalar("SELECT json FROM documents WHERE kind = $1 ORDER BY id").bind(kind);
        let texts: Vec<String> = query.fetch_all(&self.database).await.unwrap();
        texts.iter().map(|text| serde_json::from_str(text).unwrap()).collect()
    }

    /// Replaces a number wherever it is not zero in the documents of a kind. This gives a state that would take hours or
    /// many jobs to reach.
    pub(crate) async fn overwrite(&self, kind: &str, field: &str, number: u64) {
        let query =
            sqlx::query("UPDATE documents SET json = json_set(json, $1, $2) WHERE kind = $3 AND json ->> $1 > 0");
        query.bind(format!("$.{field}")).bind(number.cast_signed()).bind(kind).execute(&self.database).await.unwrap();
    }

    /// When the only document of a kind expires.
    pub(crate) async fn expiry_ms(&self, kind: &str) -> u64 {
        let query = sqlx::query_scalar("SELECT expires_at_ms FROM documents WHERE kind = $1").bind(kind);
        query.fetch_one(&self.database).await.unwrap()
    }

    /// When the snapshot of a layer is to be deleted.
    pub(crate) async fn deletion_ms(&self, layer: &Value) -> u64 {
        let all = self.documents("unwanted_snapshot").await;
        all.iter().find(|it| it["snapshot"] == layer["files"]["snapshot"]).unwrap()["from_ms"].as_u64().unwrap()
    }

    async fn record(&self, runner: u64) -> Option<Value> {
        self.documents("runner").await.into_iter().find(|record| record["id"] == runner)
    }
}

async fn jump() {
    time::pause();
    time::advance(JUMP).await;
    time::resume();
}
