//! Compares a fleet that keeps a million runs with one that keeps ten thousand.

mod store;

use std::path::Path;
use std::time::{Duration, Instant};

use longshore_protocol::RunId;
use longshore_tests::Fleet;
use longshore_tests::pair::{CoordinatorPair, PairSettings};
use longshore_wire::retention::Garbage;
use reqwest::Client;

use self::store::{History, UNRECORDED};
use crate::client;
use crate::failure::{Failure, Result};
use crate::figure::{Figure, Goal, median};
use crate::measure::Row;
use crate::options::Side;
use crate::proc::peak_mib;
use crate::testbed::Testbed;

/// How many runs each cleanup deletes.
const DELETED: u64 = 1000;

/// How often the leader is killed, and its successor cleans up. The median counts.
const ROUNDS: u64 = 3;

/// How often each page is requested. The median counts.
const REQUESTS: usize = 101;

const PAGES: usize = 11;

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
    /// The figures with few runs, which are measured together with the others.
    baseline: Option<Vec<f64>>,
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
        Figure {
            limit: Some(
                "A large store needs the index of trigrams, whose lookup takes longer if many runs have some of the \
                 text's trigrams, as most of these branches do",
            ),
            ..figure!("search-branch", "time of a search for part of an old branch's name", "ms")
        },
        figure!("run", "time of a run's page", "ms"),
        figure!("trend", "time of the history of a pipeline", "ms"),
        figure!("step", "time of a step's page", "ms"),
        figure!("sandboxes", "time of the list of sandboxes", "ms"),
        figure!("queue", "time of the queue's page", "ms"),
        figure!("workers", "time of the list of workers", "ms"),
    ];
    const IS_LONG: bool = true;

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        Ok(Self { testbed: testbed.clone(), postgres: String::new(), baseline: None })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        let [many, few] = Box::pin(self.measure()).await?;
        self.baseline = Some(few);
        Ok(many)
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        if let Some(few) = self.baseline.take() {
            return Ok(few);
        }
        let [_, few] = Box::pin(self.measure()).await?;
        Ok(few)
    }

    fn settings(&self) -> String {
        format!(
            "A coordinator of 0.4.0 runs two pipelines, and SQL copies them over a year: nine sandboxes of one step for \
             each run of three steps. For each of the latter there is an output, and a worker that was lost. After the \
             migration, SQL also records all but {UNRECORDED} of the runs. A fail-over includes the 3 s after which \
             an epoch lapses. Both fleets run at once on one Postgres server, and take turns at each fail-over and \
             at each request for a page. A page's time is the median of {REQUESTS} requests. {}",
            self.postgres
        )
    }

    async fn finish(self) -> Result<()> {
        Ok(())
    }
}

impl LongHistory {
    /// Returns the figures with many runs and with few. The two fleets take turns, because a machine's speed can change
    /// by a third in the minutes that it takes to fill a store.
    async fn measure(&mut self) -> Result<[Vec<f64>; 2]> {
        let (testbed, http) = (&self.testbed, client::http()?);
        let dir = testbed.work_dir("history")?;
        let mut fleets = [
            Box::pin(Aged::start(testbed, &dir, testbed.size(1_000_000, 30_000))).await?,
            Box::pin(Aged::start(testbed, &dir, testbed.size(10_000, 3_000))).await?,
        ];
        self.postgres = fleets[0].history.postgres.describe();
        for round in 1..=ROUNDS {
            for fleet in &mut fleets {
                fleet.time_new_leader(&http, round).await?;
            }
        }
        // Spread each page's requests over the whole time. One after the other, those of a quick page would all fall into
        // a fraction of a second, which a single background task can fill.
        for _ in 0..REQUESTS {
            for page in 0..PAGES {
                for fleet in &mut fleets {
                    fleet.time_page(&http, page).await?;
                }
            }
        }
        let [many, few] = fleets;
        Ok([many.finish().await?, few.finish().await?])
    }
}

/// A fleet with a history, and what was measured on it.
struct Aged {
    history: History,
    pair: CoordinatorPair,
    fleet: Fleet,
    /// The rate at which the runs from before the migration were recorded.
    recording: f64,
    /// For each round, the times of the fail-over and of the cleanup, and the cleanup's statements.
    rounds: [Vec<f64>; 3],
    paths: [String; PAGES],
    page_times: [Vec<f64>; PAGES],
}

impl Aged {
    async fn start(testbed: &Testbed, dir: &Path, kept: u64) -> Result<Self> {
        let state = tempfile::tempdir_in(dir)?;
        let history = History::generate(testbed, state.path(), kept, ROUNDS * DELETED).await?;
        let args = ["--keep", "365d", "--keep-queues", "1000d"].map(str::to_owned).into();
        let program = testbed.program(Side::Ours).to_owned();
        let settings = PairSettings { program, args, ..PairSettings::default() };
        let pair = CoordinatorPair::start_with(history.postgres.remote.clone(), state, settings).await;
        let fleet = Fleet::new().coordinated_by(&pair).prepare();
        let http = client::http()?;
        let began = Instant::now();
        collect(&http, &fleet, 0).await?;
        let recording = UNRECORDED as f64 / began.elapsed().as_secs_f64();
        let paths = paths(history.newest, history.middle().await?);
        Ok(Self { history, pair, fleet, recording, rounds: Default::default(), paths, page_times: Default::default() })
    }

    async fn time_new_leader(&mut self, http: &Client, round: u64) -> Result<()> {
        let failover = fail_over(&mut self.pair, &self.fleet).await?;
        self.history.expire(round * DELETED).await?;
        let before = self.history.postgres.counts();
        let began = Instant::now();
        collect(http, &self.fleet, DELETED).await?;
        let values = [failover, began.elapsed().as_secs_f64(), (self.history.postgres.counts() - before).statements];
        self.rounds.iter_mut().zip(values).for_each(|(all, value)| all.push(value));
        Ok(())
    }

    async fn time_page(&mut self, http: &Client, page: usize) -> Result<()> {
        let began = Instant::now();
        http.get(self.fleet.url(&self.paths[page])).send().await?.error_for_status()?.bytes().await?;
        self.page_times[page].push(began.elapsed().as_secs_f64() * 1e3);
        Ok(())
    }

    /// Stops the coordinators, and returns the figures.
    async fn finish(mut self) -> Result<Vec<f64>> {
        let leader = self.pair.leader().await;
        let memory = peak_mib(self.pair.process(leader).pid())?;
        for index in 0..2 {
            self.pair.kill(index).await;
        }
        let medians = self.rounds.into_iter().chain(self.page_times).map(median);
        Ok([self.history.migration_secs, self.recording, memory].into_iter().chain(medians).collect())
    }
}

/// The pages, in the order of their figures. The branch is one of the oldest that are kept.
fn paths(newest: RunId, old: RunId) -> [String; PAGES] {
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
