//! Steps that do nothing: the cost of the queue itself. The workers have a fake Engine and a process of their own;
//! everything else is real.

use std::time::Duration;

use longshore_tests::Fleet;
use longshore_wire::runs::RunList;

use crate::celery::{self, Celery};
use crate::client;
use crate::failure::Result;
use crate::fake_workers::FakeWorkers;
use crate::figure::{Figure, Goal};
use crate::measure::Row;
use crate::testbed::Testbed;

/// Enough steps to keep either Longshore or Celery busy for several seconds.
const STEPS: usize = 3_000;
const TASKS: usize = 1_500;

/// How many tasks each trial runs in the search for the best number of Celery processes.
const TASKS_TRIED: usize = 500;

/// Tasks that a Celery process prefetches, so that it never waits for one.
const PREFETCH: u32 = 64;

/// Several workers are needed, because each waits for the broker to confirm every claim of a job (P4), and so mostly
/// waits for the broker's disk.
const WORKERS: usize = 4;
const SLOTS: u32 = 64;

/// The time limit for a run, which normally takes a few seconds.
const PATIENCE: Duration = Duration::from_mins(2);

/// How often the run is checked for its end. The reported time comes from the coordinator's own timestamps.
const LOOK_EVERY: Duration = Duration::from_millis(20);

pub(crate) struct Noop {
    fleet: Fleet,
    workers: FakeWorkers,
    celery: Celery,
    /// Celery's tasks a second with 1 to 4 processes.
    tried: Vec<f64>,
}

impl Row for Noop {
    const FIGURES: &'static [Figure] = &[Figure {
        name: "noop",
        title: "no-op steps per second, with a fake Engine",
        unit: "steps/s",
        baseline: "Celery with tasks that do nothing",
        goal: Goal::RatioAtLeast(4.0),
        limit: Some(
            "Every step has several messages (job, accepted, started, finished). Each is confirmed by a quorum queue \
             and saved in the journal with synchronous=FULL before the next decision. So the limit is the writes of \
             broker and store, on two cores that they share with both sides",
        ),
    }];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        let mut tried = Vec::new();
        for processes in 1..=4 {
            let celery = Celery::start(testbed, processes, PREFETCH).await?;
            // The first tasks create the table and fill the caches.
            celery.rate("noop", TASKS_TRIED / 5).await?;
            tried.push(celery.rate("noop", TASKS_TRIED).await?);
            celery.stop().await?;
        }
        let best = (0..tried.len()).max_by(|a, b| tried[*a].total_cmp(&tried[*b])).unwrap_or(0);
        let celery = Celery::start(testbed, u32::try_from(best + 1)?, PREFETCH).await?;
        let fleet = testbed.start_coordinator().await;
        let workers = start_workers(testbed, &fleet).await?;
        Ok(Self { fleet, workers, celery, tried })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        let numbers: Vec<String> = (1..=STEPS).map(|n| n.to_string()).collect();
        let pipeline = format!(
            "name: noop\nsteps:\n  - {{name: s, image: nothing, matrix: {{n: [{}]}}, command: [\"true\"]}}\n",
            numbers.join(", ")
        );
        let request = client::prepare(&pipeline)?;
        let http = client::http()?;
        let began_ms = client::now_ms();
        let run = request.send(&self.fleet).await?;
        let url = self.fleet.url("/v1/runs?limit=1");
        let settled_ms = client::until("the run ends", LOOK_EVERY, PATIENCE, async || {
            let list: RunList = http.get(&url).send().await?.json().await?;
            Ok(list.runs.first().filter(|summary| summary.run == run).and_then(|summary| summary.settled_at_ms))
        });
        Ok(vec![STEPS as f64 * 1e3 / (settled_ms.await? as f64 - began_ms)])
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        Ok(vec![self.celery.rate("noop", TASKS).await?])
    }

    fn settings(&self) -> String {
        let tried: Vec<String> = self.tried.iter().map(|rate| format!("{rate:.0}")).collect();
        format!(
            "Celery was tried with 1 to 4 processes, which reached {} tasks a second, and the fastest setting is used. \
             Each process prefetches {PREFETCH} tasks. {} Longshore uses quorum queues and {WORKERS} workers with \
             {SLOTS} slots each. These workers all run in one process.",
            tried.join(", "),
            celery::SETTINGS
        )
    }

    async fn finish(mut self) -> Result<()> {
        self.workers.stop().await?;
        self.celery.stop().await?;
        self.fleet.kill_coordinator().await;
        Ok(())
    }
}

pub(super) async fn start_workers(testbed: &Testbed, fleet: &Fleet) -> Result<FakeWorkers> {
    FakeWorkers::start(testbed, fleet, WORKERS, SLOTS).await
}
