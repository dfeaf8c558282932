//! Many jobs of GitHub Actions on one token, against a fake GitHub that enforces the rate limits.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use longshore_client::{Client, Transport};
use longshore_core::view::RunSummary;
use longshore_fake_engine::{FakeEngine, Supervisors};
use longshore_fake_forge::{Dialect, FakeForge, Hosted, Scripts, Workflows};
use longshore_protocol::broker::Broker as _;
use longshore_protocol::broker::amqp::AmqpBroker;
use longshore_tests::Fleet;
use longshore_worker::{BlobSource, Config, Relay, Worker};
use serde_json::json;
use tokio_util::sync::CancellationToken;

use crate::failure::{Failure, Result};
use crate::figure::{Figure, Goal};
use crate::measure::Row;
use crate::options::Side;
use crate::testbed::{Testbed, path_str};

/// How many times as fast as the machine's clock those of the coordinator and of GitHub run.
const SPEED: u32 = 20;

/// The worker's real lease of 30 s, by the coordinator's clock.
const LEASE_SECS: u32 = 30 * SPEED;

/// How long a side may take after its first job would have ended.
const GRACE: Duration = Duration::from_mins(15);

/// How often GitHub starts and ends jobs, by its own clock.
const STEP: Duration = Duration::from_secs(1);

/// The one worker has room for a thousand runners.
const MEMORY_BYTES: u64 = 256 << 30;
const SLOTS: u32 = 64;

pub(crate) struct GithubLimits {
    testbed: Testbed,
    jobs: usize,
    length: Duration,
}

impl Row for GithubLimits {
    const FIGURES: &'static [Figure] = &[
        Figure {
            name: "github-jobs",
            title: "of 500 Actions jobs of half an hour on one GitHub token, the most that run at once",
            unit: "jobs",
            baseline: "Longshore 0.4.0",
            goal: Goal::AtLeast(500.0),
            limit: None,
        },
        Figure {
            name: "github-requests",
            title: "the requests for those jobs that count against GitHub's 5,000 an hour",
            unit: "requests",
            baseline: "Longshore 0.4.0",
            goal: Goal::AtMost(4000.0),
            limit: None,
        },
        Figure {
            name: "github-refused",
            title: "the requests that one of GitHub's limits refuses meanwhile",
            unit: "requests",
            baseline: "Longshore 0.4.0",
            goal: Goal::AtMost(0.0),
            limit: None,
        },
    ];

    const IS_LONG: bool = true;

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        let (jobs, minutes) = testbed.size((500, 30), (20, 2));
        Ok(Self { testbed: testbed.clone(), jobs, length: Duration::from_mins(minutes) })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        self.measure(Side::Ours).await
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        self.measure(Side::Baseline).await
    }

    fn settings(&self) -> String {
        format!(
            "Each job is a workflow run of its own, and all are queued at once in a repository with a webhook. The mock \
             of GitHub enforces the documented primary and secondary limits. Its running jobs and their runs change \
             every 10 s, and the repository's metadata changes in every response. Time is compressed: libfaketime runs \
             all clocks and timers of the unchanged coordinator {SPEED} times as fast, and the mock's jobs and limits \
             use the same speed. RabbitMQ and the worker, whose Engine is fake, keep the real time. A side ends when \
             every job has passed, or after {} such minutes, so all its requests fall into one hour. Longshore must \
             record each job as passed, and as at least {} minutes long by the coordinator's own clock.",
            (self.length + GRACE).as_secs() / 60,
            self.length.as_secs() / 60,
        )
    }

    async fn finish(self) -> Result<()> {
        Ok(())
    }
}

impl GithubLimits {
    async fn measure(&self, side: Side) -> Result<Vec<f64>> {
        let builder =
            self.testbed.coordinator().program(self.testbed.program(side)).lease_secs(LEASE_SECS).with_secrets();
        let builder = builder.env("LD_PRELOAD", path_str(&libfaketime()?)?).env("FAKETIME", &format!("+0 x{SPEED}"));
        let mut fleet = builder.env("NO_FAKE_STAT", "1").prepare();
        let url = fleet.url("");
        fleet.add_coordinator_args(&["--public-url", &url]);
        fleet.start().await;

        let engine = FakeEngine::new("nothing".to_owned());
        let supervisors = engine.play_supervisors(|_| longshore_supervisor::calls::Program::default());
        Scripts::play(&supervisors);
        let broker = AmqpBroker::new(fleet.amqp(), "longshore bench").map_err(|error| Failure::new(error.reason()))?;
        let worker = Worker::open(self.worker_config(&fleet)?, Arc::new(broker.clone()), engine.another()).await?;
        let shutdown = CancellationToken::new();
        let worker = tokio::spawn(worker.run(shutdown.clone()));
        fleet.until_workers("the worker", |seen| seen.iter().any(|worker| worker.alive)).await;

        let figures = self.run_jobs(&Client::new(Transport::http(&url, None)?), &supervisors, side).await;
        shutdown.cancel();
        worker.await??;
        broker.close().await;
        fleet.kill_coordinator().await;
        figures
    }

    fn worker_config(&self, fleet: &Fleet) -> Result<Config> {
        let blobs = BlobSource::Http { coordinator: fleet.url(""), token: None };
        let config = Config::new(fleet.prefix().to_owned(), self.testbed.work_dir("github-limits")?, blobs);
        Ok(Config {
            slots: SLOTS,
            memory_bytes: Some(MEMORY_BYTES),
            // RabbitMQ refuses a worker that declares the queue of heartbeats with another lease.
            lease: Duration::from_secs(LEASE_SECS.into()),
            heartbeat: config.heartbeat / SPEED,
            relay: Some(Relay { url: fleet.url(""), token: None }),
            ..config
        })
    }

    async fn run_jobs(&self, client: &Client, supervisors: &Supervisors, side: Side) -> Result<Vec<f64>> {
        let forge = FakeForge::start(Dialect::GitHub).await;
        let hosted = forge.create("acme/app");
        let limits = forge.enforce_rate_limits(SPEED);
        let workflows = Workflows::serve(&forge, &hosted, &limits, supervisors);
        connect(client, &hosted).await?;
        for _ in 0..self.jobs {
            workflows.queue(1, Some(self.length));
        }
        let mut peak = 0;
        let mut is_done = false;
        while !is_done && limits.now() < self.length + GRACE {
            let progress = workflows.advance().await;
            if progress.running == self.jobs && peak < self.jobs {
                eprintln!("  all jobs run after {:.0?}", limits.now());
            }
            peak = peak.max(progress.running);
            is_done = progress.ended == self.jobs && progress.runners == 0 && self.passed(client).await? == self.jobs;
            tokio::time::sleep(STEP / SPEED).await;
        }
        let usage = limits.usage();
        let passed = self.passed(client).await?;
        eprintln!("  {passed} jobs have passed after {:.0?}; {usage:?}", limits.now());
        if side == Side::Ours && !is_done {
            return Err(Failure::new(format!("only {passed} of {} jobs are recorded as passed", self.jobs)));
        }
        Ok(vec![peak as f64, usage.counted as f64, usage.refused as f64])
    }

    /// Counts only the runs that have lasted as long as a job, which shows that the coordinator's clock runs fast.
    async fn passed(&self, client: &Client) -> Result<usize> {
        let runs = client.runs(&[("limit", "1000".to_owned())]).await?.runs;
        let lasted = |run: &RunSummary| {
            Duration::from_millis(run.settled_at_ms.unwrap_or(0).saturating_sub(run.submitted_at_ms))
        };
        Ok(runs.iter().filter(|run| json!(run.outcome) == "passed" && lasted(run) >= self.length).count())
    }
}

/// Connects a repository without forks, whose jobs therefore also cost the requests for their warm directories.
async fn connect(client: &Client, hosted: &Hosted) -> Result<()> {
    hosted.git.commit("main", &[("README", "text")]);
    hosted.state().about["has_pull_requests"] = false.into();
    let policy = json!({
        "pools": { "*": { "networks": ["none", "allow", "internet"] } },
        "runners": { "labels": { "small": { "image": "runner", "memory": "256MiB" } } },
    });
    client.set_policy(&serde_json::from_value(policy)?).await?;
    let request = json!({ "url": hosted.url(), "access": { "token": "secret" }, "runners": {} });
    client.add_repository(&serde_json::from_value(request)?).await?;
    Ok(())
}

fn libfaketime() -> Result<PathBuf> {
    let path = PathBuf::from(format!("/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1", std::env::consts::ARCH));
    if path.exists() { Ok(path) } else { Err(Failure::new("libfaketime is missing; install the package faketime")) }
}
