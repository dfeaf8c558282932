//! A million rows that do nothing, with a restart of the coordinator in the middle; and rows with outputs.
//! As in [`noop`], only the Engines are fake.

use std::time::{Duration, Instant};

use longshore_core::view::{StepView, Verdict};
use longshore_protocol::RunId;
use longshore_tests::Fleet;

use super::noop;
use crate::client;
use crate::failure::{Failure, Result};
use crate::figure::{Figure, Goal, median};
use crate::measure::Row;
use crate::proc::peak_mib;
use crate::testbed::Testbed;

const MANY: u64 = 1_000_000;
const FEW: u64 = 10_000;

/// How often the run is polled. In the small run, a tenth of the rows takes about half a second.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// How many times the web UI's pages are opened.
const LOOKS: usize = 21;

/// The time limit for processing four tenths of the rows.
const PATIENCE: Duration = Duration::from_mins(30);

pub(crate) struct Million {
    testbed: Testbed,
    /// The rate during the first tenth of the most recent large run.
    rows_per_second: f64,
}

impl Row for Million {
    const FIGURES: &'static [Figure] = &[
        Figure {
            name: "million-memory",
            title: "peak memory of the coordinator during 1,000,000 rows, with a fake Engine",
            unit: "MiB",
            baseline: "Longshore with 10,000 rows",
            goal: Goal::RatioAtMost(1.5),
            limit: None,
        },
        Figure {
            name: "million-rate",
            title: "throughput of the last tenth of 1,000,000 rows, divided by the throughput of the first tenth",
            unit: "",
            baseline: "Longshore with 10,000 rows",
            goal: Goal::AtLeast(0.9),
            limit: Some(
                "The figure compares two periods of one run that are more than ten minutes apart. Both cores are busy, \
                 so it follows any change in the machine's speed. The profile does not separate such a change from the \
                 cost of a larger database",
            ),
        },
        Figure {
            name: "million-restart",
            title: "from killing the coordinator halfway through 1,000,000 rows until rows get results again",
            unit: "s",
            baseline: "Longshore with 10,000 rows",
            goal: Goal::AtMost(5.0),
            limit: None,
        },
        Figure {
            name: "million-pages",
            title: "total time to serve the run's page, the step's page and `show` after 1,000,000 rows",
            unit: "ms",
            baseline: "Longshore with 10,000 rows",
            goal: Goal::RatioAtMost(1.5),
            limit: None,
        },
    ];

    const IS_LONG: bool = true;

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        Ok(Self { testbed: testbed.clone(), rows_per_second: 0.0 })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        let (figures, rate) = run(&self.testbed, MANY).await?;
        self.rows_per_second = rate;
        Ok(figures)
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        Ok(run(&self.testbed, FEW).await?.0)
    }

    fn settings(&self) -> String {
        format!(
            "Each side runs once, with a new coordinator and store. The benchmark checks that every data row has \
             exactly one result and has passed. The run with 1,000,000 rows had an initial throughput of {:.0} rows a \
             second.",
            self.rows_per_second
        )
    }

    async fn finish(self) -> Result<()> {
        Ok(())
    }
}

/// Each output is a file that is synced, so a million would take an hour.
const MANY_OUTPUTS: u64 = 100_000;

/// Measures rows that each produce a different output file, followed by a cleanup that has to track all of those files.
pub(crate) struct RowOutputs(Testbed);

impl Row for RowOutputs {
    const FIGURES: &'static [Figure] = &[Figure {
        name: "row-outputs",
        title: "peak memory of the coordinator during 100,000 rows with an output each, and a cleanup",
        unit: "MiB",
        baseline: "Longshore with 10,000 rows",
        goal: Goal::RatioAtMost(1.5),
        limit: None,
    }];

    const IS_LONG: bool = true;

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        Ok(Self(testbed.clone()))
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        with_outputs(&self.0, MANY_OUTPUTS).await
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        with_outputs(&self.0, FEW).await
    }

    fn settings(&self) -> String {
        "Each side runs once, with a fake Engine and a new coordinator and store. Each row's output differs.".to_owned()
    }

    async fn finish(self) -> Result<()> {
        Ok(())
    }
}

async fn with_outputs(testbed: &Testbed, rows: u64) -> Result<Vec<f64>> {
    let mut fleet = testbed.start_coordinator().await;
    let workers = noop::start_workers(testbed, &fleet).await?;
    let step = "name: s, image: nothing, env: {N: '${{ row.n }}'}, run: 'echo $N > /out', outputs: [/out]";
    let pipeline = format!("name: rows\nsteps: [{{{step}, for_each: {{range: {rows}}}}}]");
    let run = client::prepare(&pipeline)?.send(&fleet).await?;
    passed(&fleet, run, rows).await?;
    client::http()?.post(fleet.url("/v1/gc")).timeout(PATIENCE).send().await?.error_for_status()?;
    let peak = peak_mib(fleet.coordinator().pid())?;
    workers.stop().await?;
    fleet.kill_coordinator().await;
    Ok(vec![peak])
}

/// Runs this many rows. Returns the figures, and the rate during the first tenth of the rows.
async fn run(testbed: &Testbed, rows: u64) -> Result<(Vec<f64>, f64)> {
    let mut fleet = testbed.start_coordinator().await;
    let workers = noop::start_workers(testbed, &fleet).await?;
    let pipeline =
        format!("name: rows\nsteps: [{{name: s, image: nothing, for_each: {{range: {rows}}}, command: ['true']}}]");
    let run = client::prepare(&pipeline)?.send(&fleet).await?;
    let first = rate(&fleet, run, 1, rows / 10).await?;
    let (half, _) = passed(&fleet, run, rows / 2).await?;
    let peak_before = peak_mib(fleet.coordinator().pid())?;

    let killed = Instant::now();
    fleet.kill_coordinator().await;
    fleet.start_coordinator().await;
    let (saved, _) = passed(&fleet, run, half).await?;
    let (_, serves) = passed(&fleet, run, saved + 1).await?;

    let last = rate(&fleet, run, rows - rows / 10, rows).await?;
    let peak = peak_mib(fleet.coordinator().pid())?.max(peak_before);
    let pages = pages_ms(&fleet, run).await?;
    let records = count_records(&fleet, run).await?;
    workers.stop().await?;
    fleet.kill_coordinator().await;
    if records != rows {
        return Err(Failure::new(format!("{rows} rows have {records} results")));
    }
    Ok((vec![peak, last / first, (serves - killed).as_secs_f64(), pages], first))
}

/// Waits until at least `least` rows have passed. Returns how many had, and when.
async fn passed(fleet: &Fleet, run: RunId, least: u64) -> Result<(u64, Instant)> {
    let http = client::http()?;
    let url = fleet.url(&format!("/v1/runs/{run}/steps/s"));
    client::until("rows pass", LOOK_EVERY, PATIENCE, async || {
        let step: StepView = http.get(&url).send().await?.json().await?;
        let passed = step.rows.map_or(0, |rows| rows.counts.of(Verdict::Passed));
        Ok((passed >= least).then(|| (passed, Instant::now())))
    })
    .await
}

/// The rows per second while the number of passed rows grows from `from` to `to`.
async fn rate(fleet: &Fleet, run: RunId, from: u64, to: u64) -> Result<f64> {
    let (before, began) = passed(fleet, run, from).await?;
    let (after, ended) = passed(fleet, run, to).await?;
    Ok((after - before) as f64 / (ended - began).as_secs_f64())
}

async fn pages_ms(fleet: &Fleet, run: RunId) -> Result<f64> {
    let http = client::http()?;
    let mut times = Vec::new();
    for _ in 0..LOOKS {
        let began = Instant::now();
        for path in [format!("/runs/{run}"), format!("/runs/{run}/steps/s"), format!("/v1/runs/{run}")] {
            http.get(fleet.url(&path)).send().await?.error_for_status()?.bytes().await?;
        }
        times.push(began.elapsed().as_secs_f64() * 1e3);
    }
    Ok(median(times))
}

async fn count_records(fleet: &Fleet, run: RunId) -> Result<u64> {
    let answer = client::http()?.get(fleet.url(&format!("/v1/runs/{run}/results"))).send().await?;
    let mut answer = answer.error_for_status()?;
    let mut lines = 0;
    while let Some(piece) = answer.chunk().await? {
        lines += piece.split(|byte| *byte == b'\n').count() as u64 - 1;
    }
    Ok(lines)
}
