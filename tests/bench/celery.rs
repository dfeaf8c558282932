//! Celery, the task queue that most people would choose: a worker with the Docker SDK, and a program that submits
//! tasks.

use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant};

use serde::Deserialize;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use uuid::Uuid;

use crate::failure::{Failure, Result};
use crate::testbed::{IMAGE, Testbed, output_of, path_str};

/// The time limit for Celery's start. On an idle machine, Celery starts within a second.
const START: Duration = Duration::from_mins(1);

/// The settings of all Celery workers, for the report.
pub(crate) const SETTINGS: &str = "Celery uses a durable queue and persistent messages, with `confirm_publish`, \
    `acks_late` and `reject_on_worker_lost`. Celery stores results on disk in SQLite, through SQLAlchemy (WAL, \
    `synchronous=FULL`). Celery's worker uses the prefork pool, and its gossip, mingle and heartbeat features are \
    turned off.";

/// A Celery worker with its own queue and database.
pub(crate) struct Celery {
    child: Child,
    /// How long the worker process took to become ready.
    pub(crate) ready: Duration,
    environment: Vec<(&'static str, String)>,
    python: PathBuf,
    log: tokio::task::JoinHandle<()>,
}

/// The output of `celery_submit.py`.
#[derive(Deserialize)]
struct Submitted {
    seconds: f64,
}

impl Celery {
    /// Starts a worker with this number of processes, each of which prefetches up to `prefetch` tasks.
    pub(crate) async fn start(testbed: &Testbed, processes: u32, prefetch: u32) -> Result<Self> {
        let name = format!("celery-{}", Uuid::new_v4().simple());
        let dir = testbed.work_dir(&name)?;
        let environment = vec![
            ("BENCH_AMQP", testbed.amqp.clone()),
            ("BENCH_QUEUE", name),
            ("BENCH_RESULTS", path_str(&dir.join("results.db"))?.to_owned()),
            ("BENCH_IMAGE", IMAGE.to_owned()),
            ("DOCKER_HOST", testbed.engine.clone()),
            ("PYTHONPATH", path_str(&Testbed::sources())?.to_owned()),
            // No bytecode caches in the source directory.
            ("PYTHONDONTWRITEBYTECODE", "1".to_owned()),
        ];
        let processes = processes.to_string();
        let prefetch = prefetch.to_string();
        let began = Instant::now();
        let mut child = Command::new(testbed.venv.join("bin/celery"))
            .args(["-A", "celery_tasks", "worker", "--pool", "prefork", "--loglevel", "info"])
            .args(["--concurrency", &processes, "--prefetch-multiplier", &prefetch])
            .args(["--without-gossip", "--without-mingle", "--without-heartbeat"])
            .envs(environment.iter().map(|(name, value)| (name, value)))
            // Suppress Celery's warning about running as root, which the benchmark does.
            .env("C_FORCE_ROOT", "1")
            .current_dir(&dir)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let stderr = child.stderr.take().ok_or_else(|| Failure::new("celery's log is piped"))?;
        let mut lines = BufReader::new(stderr).lines();
        let mut log = Vec::new();
        let ready = async {
            while let Ok(Some(line)) = lines.next_line().await {
                if line.contains(" ready.") {
                    return true;
                }
                log.push(line);
            }
            false
        };
        if !tokio::time::timeout(START, ready).await.unwrap_or(false) {
            return Err(Failure::new(format!("celery does not start:\n{}", log.join("\n"))));
        }
        let ready = began.elapsed();
        // Keep reading Celery's log, because a full pipe would block Celery.
        let log = tokio::spawn(async move { while let Ok(Some(_)) = lines.next_line().await {} });
        Ok(Self { child, ready, environment, python: testbed.venv.join("bin/python"), log })
    }

    /// The id of its main process.
    pub(crate) fn pid(&self) -> Result<u32> {
        self.child.id().ok_or_else(|| Failure::new("celery has ended"))
    }

    /// Submits tasks of this kind. Returns the tasks per second, measured from the first publish to the last stored
    /// result.
    pub(crate) async fn rate(&self, kind: &str, tasks: usize) -> Result<f64> {
        let mut submit = Command::new(&self.python);
        submit.arg(Testbed::sources().join("celery_submit.py")).args([kind, &tasks.to_string()]);
        submit.envs(self.environment.iter().map(|(name, value)| (name, value))).kill_on_drop(true);
        let submitted: Submitted = serde_json::from_str(&output_of(&mut submit).await?)?;
        Ok(tasks as f64 / submitted.seconds)
    }

    /// Sends SIGTERM and waits until it has ended.
    pub(crate) async fn stop(mut self) -> Result<()> {
        Command::new("kill").args(["-TERM", &self.pid()?.to_string()]).status().await?;
        self.child.wait().await?;
        let _ = self.log.await;
        Ok(())
    }
}
