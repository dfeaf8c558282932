//! Real workers with fake Engines, all in one child process.

use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use longshore_fake_engine::FakeEngine;
use longshore_protocol::broker::Broker as _;
use longshore_protocol::broker::amqp::AmqpBroker;
use longshore_tests::Fleet;
use longshore_worker::{BlobSource, Config, Relay, Worker};
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio_util::sync::CancellationToken;

use crate::failure::{Failure, Result};
use crate::testbed::{Testbed, path_str};

/// The first argument that makes this program run the workers.
pub(crate) const COMMAND: &str = "fake-workers";

/// Each host has room for 128 sandboxes of the default size.
const MEMORY_BYTES: u64 = 64 << 30;

/// How long the pull of an image takes whose name begins with `slow/`.
const PULL: Duration = Duration::from_secs(2);

pub(crate) struct FakeWorkers {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

/// What one host has done.
pub(crate) struct HostCounts {
    pub(crate) pulls: f64,
    pub(crate) containers: f64,
}

impl FakeWorkers {
    pub(crate) async fn start(testbed: &Testbed, fleet: &Fleet, count: usize, slots: u32) -> Result<Self> {
        let dir = testbed.work_dir("fake-workers")?;
        let mut child = Command::new(std::env::current_exe()?)
            .args([COMMAND, fleet.amqp(), fleet.prefix(), &fleet.url(""), path_str(&dir)?])
            .args([count.to_string(), slots.to_string()])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let stdout = child.stdout.take().ok_or_else(|| Failure::new("the workers' output is piped"))?;
        let mut lines = BufReader::new(stdout).lines();
        if lines.next_line().await?.as_deref() != Some("ready") {
            return Err(Failure::new("the workers did not start"));
        }
        fleet.until_workers("every worker", |seen| seen.iter().filter(|w| w.alive).count() == count).await;
        Ok(Self { child, lines })
    }

    pub(crate) async fn stop(mut self) -> Result<Vec<HostCounts>> {
        drop(self.child.stdin.take());
        let mut hosts = Vec::new();
        while let Some(line) = self.lines.next_line().await? {
            let (pulls, containers) = line.split_once(' ').unwrap_or_default();
            hosts.push(HostCounts { pulls: pulls.parse()?, containers: containers.parse()? });
        }
        self.child.wait().await?;
        Ok(hosts)
    }
}

/// Runs the workers until the standard input ends.
pub(crate) async fn run(args: &[String]) -> Result<()> {
    let [amqp, prefix, coordinator, dir, count, slots] = args else {
        return Err(Failure::new("AMQP PREFIX COORDINATOR DIR COUNT SLOTS"));
    };
    let shutdown = CancellationToken::new();
    let mut running = Vec::new();
    for n in 0..count.parse::<usize>()? {
        let blobs = BlobSource::Http { coordinator: coordinator.clone(), token: None };
        let config = Config {
            slots: slots.parse()?,
            pull: Some(longshore_protocol::pull::PullPolicy::Missing),
            memory_bytes: Some(MEMORY_BYTES),
            relay: Some(Relay { url: coordinator.clone(), token: None }),
            ..Config::new(prefix.clone(), std::path::Path::new(dir).join(n.to_string()), blobs)
        };
        let broker = AmqpBroker::new(amqp, "longshore bench").map_err(|error| Failure::new(error.reason()))?;
        let engine = FakeEngine::new(format!("nothing-{n}"));
        engine.takes("slow_pull", PULL);
        let worker = Worker::open(config, Arc::new(broker.clone()), engine.another()).await?;
        let mut ready = worker.ready();
        let task = tokio::spawn(worker.run(shutdown.clone()));
        ready.wait_for(|ready| *ready).await?;
        running.push((task, broker, engine));
    }
    println!("ready");
    tokio::task::spawn_blocking(|| std::io::copy(&mut std::io::stdin(), &mut std::io::sink())).await??;
    shutdown.cancel();
    for (task, broker, engine) in running {
        task.await??;
        broker.close().await;
        println!("{} {}", engine.pulls(), engine.calls("create"));
    }
    Ok(())
}
