//! Measures a rerun of an unchanged pipeline with `cache: true`, both on the host of the first run and when only a
//! different host is available.

use std::fmt::Write as _;

use longshore_core::view::RunView;
use longshore_tests::Fleet;
use uuid::Uuid;

use crate::client;
use crate::failure::Result;
use crate::figure::{Figure, Goal};
use crate::measure::Row;
use crate::profile::step_times;
use crate::testbed::{self, IMAGE, Testbed};

const CHAINS: usize = 10;
const STEPS_PER_CHAIN: usize = 5;
const SLOTS: u32 = 2;

const SAME_HOST: Figure = Figure {
    name: "rerun",
    title: "second run of an unchanged pipeline of 50 steps of 1 s",
    unit: "s",
    baseline: "the pipeline's first run",
    goal: Goal::RatioAtMost(0.02),
    limit: None,
};

pub(crate) struct Rerun {
    /// Between measurements, the fleet has only the worker `one`.
    fleet: Fleet,
    /// How long the last pipeline's first run took.
    first_secs: f64,
    last: Option<RunView>,
}

impl Rerun {
    async fn run(&mut self, pipeline: &str) -> Result<f64> {
        let ran = client::run(&self.fleet, pipeline).await?;
        self.last = Some(ran.view);
        Ok(ran.settled.as_secs_f64())
    }

    async fn replace_worker(&mut self, old: &str, new: &str) {
        self.fleet.terminate_worker(old).await;
        self.fleet.start_worker(new).await;
    }
}

impl Row for Rerun {
    const FIGURES: &'static [Figure] = &[
        SAME_HOST,
        Figure { name: "rerun-elsewhere", title: "second run of 50 unchanged steps, on another host", ..SAME_HOST },
    ];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        let mut fleet = testbed.fleet(SLOTS).worker_at("two", &testbed.second().await?.engine, SLOTS).prepare();
        fleet.start_coordinator().await;
        fleet.start_worker("one").await;
        Ok(Self { fleet, first_secs: 0.0, last: None })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        let pipeline = new_pipeline();
        self.first_secs = self.run(&pipeline).await?;
        let same_host = self.run(&pipeline).await?;
        self.replace_worker("one", "two").await;
        let elsewhere = self.run(&pipeline).await?;
        self.replace_worker("two", "one").await;
        Ok(vec![same_host, elsewhere])
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        Ok(vec![self.first_secs; 2])
    }

    fn settings(&self) -> String {
        format!(
            "The pipeline has {CHAINS} chains of {STEPS_PER_CHAIN} steps and runs on {SLOTS} slots. Each run is timed \
             from submission until the client sees the run finish."
        )
    }

    fn breakdown(&self) -> String {
        self.last.as_ref().map_or_default(step_times)
    }

    async fn finish(self) -> Result<()> {
        testbed::stop(self.fleet).await;
        Ok(())
    }
}

/// A pipeline whose commands have never run before, so that its first run has no cache hits.
fn new_pipeline() -> String {
    let salt = Uuid::new_v4().simple();
    let mut text = format!("name: rerun\ndefaults: {{image: \"{IMAGE}\"}}\nsteps:\n");
    for n in 0..CHAINS * STEPS_PER_CHAIN {
        let _ = writeln!(text, "  - name: s{n}\n    cache: true\n    run: sleep 1; echo {salt}-{n} | tee -a /state");
        if n % STEPS_PER_CHAIN > 0 {
            let _ = writeln!(text, "    from: s{}", n - 1);
        }
    }
    text
}
