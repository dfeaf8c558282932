//! Compares a fleet that keeps a million runs with one that keeps ten thousand.

mod store;

use std::time::{Duration, Instant};

use longshore_protocol::RunId;
use longshore_tests::Fleet;
use longshore_tests::pair::{CoordinatorPair, PairSettings};
use longshore_wire::retention::Garbage;
use reqwest::Client;

use self::store::{History, UNRECORDED};
use crate::client;
use crate::failure::{Failure, Result};
use crate::figure::{Figure, Goal};
use crate::measure::Row;
use crate::options::Side;
use crate::proc::peak_mib;
use crate::testbed::Testbed;

/// How many runs each cleanup deletes.
const DELETED: u64 = 1000;

/// How often the leader is killed, and its successor cleans up. The median counts.
const ROUNDS: u64 = 3;

/// How often each page is requested. The median counts.
const REQUESTS: usize = 21;

const WAITING: &str = "{name: waits, steps: [{name: a, image: nothing, run: x}]}";

/// A figure with a million kept runs. By default, its goal is at most 1.5 times what it is with ten thousand.
macro_rules! figure {
    ($name:literal, $title:literal, $unit:literal) => {
        figure!($name, $title, $unit, Goal::RatioAtMost(1.5))
    };
    ($name:literal, $title:literal, $unit:literal, $goal:expr) => {
        Figure {
            name: concat!("history-", $name),
            title: concat!($title, ", with a million kept runs"),
            unit: $unit,
            baseline: "the same with 10,000 kept runs",
            goal: $goal,
            limit: None,
        }
    };
}

pub(crate) struct LongHistory {
    testbed: Testbed,
    postgres: String,
}

impl Row for LongHistory {
    const FIGURES: &'static [Figure] = &[
        figure!("migration", "time to migrate the Postgres tables of 0.4.0", "s", Goal::Shown),
        figure!("recording", "rate at which the runs from before the migration are recorded", "runs/s", Goal::Shown),
        figure!("memory", "peak memory of a leader that has cleaned up and served the pages", "MiB"),
        figure!("failover", "time from the kill of the leader until the standby has accepted a run", "s"),
        figure!("cleanup", "time of a new leader's first cleanup, which deletes 1,000 runs", "s"),
        figure!("cleanup-statements", "SQL statements of that cleanup", "statements"),
        figure!("list", "time of the list of runs", "ms"),
        figure!("list-failed", "time of the list of one pipeline's failed runs", "ms"),
        figure!("list-label", "time of the list of an old branch's runs", "ms"),
        figure!("search-id", "time of a search for the short id of an old run", "ms"),
        figure!("search-branch", "time of a search for part of an old branch's name", "ms"),
        figure!("run", "time of a run's page", "ms"),
        figure!("trend", "time of the history of a pipeline", "ms"),
        figure!("step", "time of a step's page", "ms"),
        figure!("sandboxes", "time of the list of sandboxes", "ms"),
        figure!("queue", "time of the queue's page", "ms"),
        figure!("workers", "time of the list of workers", "ms"),
    ];
    const IS_LONG: bool = true;

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        Ok(Self { testbed: testbed.clone(), postgres: String::new() })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        self.measure(self.testbed.size(1_000_000, 30_000)).await
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        self.measure(self.testbed.size(10_000, 3_000)).await
    }

    fn settings(&self) -> String {
        format!(
            "A coordinator of 0.4.0 runs two pipelines, and SQL copies them over a year: nine sandboxes of one step for \
             each run of three steps. For each of the latter there is an output, and a worker that was lost. After the \
             migration, SQL also records all but {UNRECORDED} of the runs. A fail-over includes the 3 s after which \
             an epoch lapses. {}",
            self.postgres
        )
    }

    async fn finish(self) -> Result<()> {
        Ok(())
    }
}

impl LongHistory {
    async fn measure(&mut self, kept: u64) -> Result<Vec<f64>> {
        let state = tempfile::tempdir_in(self.testbed.work_dir("history")?)?;
        let history = History::generate(&self.testbed, state.path(), kept, ROUNDS * DELETED).await?;
        self.postgres = history.postgres.describe();
        let args = ["--keep", "365d", "--keep-queues", "1000d"].map(str::to_owned).into();
        let program = self.testbed.program(Side::Ours).to_owned();
        let settings = PairSettings { program, args, ..PairSettings::default() };
        let mut pair = CoordinatorPair::start_with(history.postgres.remote.clone(), state, settings).await;
        let fleet = Fleet::new().coordinated_by(&pair).prepare();
        let http = client::http()?;
        let began = Instant::now();
        collect(&http, &fleet, 0).await?;
        let recording = UNRECORDED as f64 / began.elapsed().as_secs_f64();

        let mut rounds: [Vec<f64>; 3] = Default::default();
        for round in 1..=ROUNDS {
            let failover = fail_over(&mut pair, &fleet).await?;
            history.expire(round * DELETED).await?;
            let before = history.postgres.counts();
            let began = Instant::now();
            collect(&http, &fleet, DELETED).await?;
            let values = [failover, began.elapsed().as_secs_f64(), (history.postgres.counts() - before).statements];
            rounds.iter_mut().zip(values).for_each(|(all, value)| all.push(value));
        }
        let mut pages = Vec::new();
        for path in paths(history.newest, history.middle().await?) {
            pages.push(time_of_page(&http, &fleet.url(&path)).await?);
        }
        let leader = pair.leader().await;
        let memory = peak_mib(pair.process(leader).pid())?;
        for index in 0..2 {
            pair.kill(index).await;
        }
        Ok([history.migration_secs, recording, memory].into_iter().chain(rounds.map(median)).chain(pages).collect())
    }
}

/// The pages, in the order of their figures. The branch is one of the oldest that are kept.
fn paths(newest: RunId, old: RunId) -> [String; 11] {
    [
        "/".to_owned(),
        "/?name=build&state=failed".to_owned(),
        "/?label=branch%3Dtopic-16-work".to_owned(),
        format!("/?search={}", old.short()),
        "/?search=pic-16-w".to_owned(),
        format!("/runs/{newest}"),
        format!("/runs/{newest}/history"),
        format!("/runs/{newest}/steps/b"),
        "/sandboxes".to_owned(),
        "/queue".to_owned(),
        "/workers".to_owned(),
    ]
}

/// Kills the leader, and starts it again as the standby. Returns the seconds until its successor has accepted a run.
async fn fail_over(pair: &mut CoordinatorPair, fleet: &Fleet) -> Result<f64> {
    let old = pair.leader().await;
    pair.until_standby(1 - old).await;
    let began = Instant::now();
    pair.kill(old).await;
    pair.successor_of(old).await;
    client::submit(fleet, WAITING).await?;
    let seconds = began.elapsed().as_secs_f64();
    pair.spawn(old);
    pair.until_standby(old).await;
    Ok(seconds)
}

/// Cleans up, and checks that this many runs were deleted with their outputs.
async fn collect(http: &Client, fleet: &Fleet, runs: u64) -> Result<()> {
    let answer = http.post(fleet.url("/v1/gc")).timeout(Duration::from_mins(5)).send().await?;
    let garbage: Garbage = answer.error_for_status()?.json().await?;
    if (garbage.runs.len() as u64, garbage.blobs) == (runs, runs / 10) {
        return Ok(());
    }
    Err(Failure::new(format!("{} runs and {} blobs were deleted, not {runs} runs", garbage.runs.len(), garbage.blobs)))
}

async fn time_of_page(http: &Client, url: &str) -> Result<f64> {
    let mut times = Vec::new();
    for _ in 0..REQUESTS {
        let began = Instant::now();
        http.get(url).send().await?.error_for_status()?.bytes().await?;
        times.push(began.elapsed().as_secs_f64() * 1e3);
    }
    Ok(median(times))
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}
