//! Steps that are each committed, four at a time, like many small builds.

use std::fmt::Write as _;

use longshore_core::view::RunView;
use longshore_protocol::RunId;
use longshore_tests::Fleet;

use crate::celery::{self, Celery};
use crate::client;
use crate::failure::Result;
use crate::figure::{Figure, Goal};
use crate::measure::Row;
use crate::profile::step_times;
use crate::testbed::{self, IMAGE, Testbed};

/// Six rounds of four concurrent steps.
const STEPS: usize = 24;

const AT_ONCE: u32 = 4;

pub(crate) struct Commits {
    fleet: Fleet,
    celery: Celery,
    last: Option<RunView>,
}

impl Row for Commits {
    const FIGURES: &'static [Figure] = &[Figure {
        name: "commits",
        title: "throughput of steps that each commit a snapshot, on 4 slots",
        unit: "steps/s",
        baseline: "Celery with 4 processes that use the Docker SDK",
        goal: Goal::RatioAtLeast(8.0),
        limit: Some("Each run starts a container for each slot, and Longshore flushes each snapshot to disk"),
    }];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        // No prefetch: a second task would wait for the first one while another process is free.
        let celery = Celery::start(testbed, AT_ONCE, 1).await?;
        Ok(Self { fleet: testbed.start_fleet(AT_ONCE).await, celery, last: None })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        let mut text = format!("name: commits\ndefaults: {{image: \"{IMAGE}\"}}\nsteps:\n");
        let salt = RunId::new();
        for n in 1..=STEPS {
            let _ = writeln!(text, "  - {{name: s{n}, cache: {{key: {salt}-{n}}}, run: echo {n} > /state}}");
        }
        let ran = client::run(&self.fleet, &text).await?;
        self.last = Some(ran.view);
        Ok(vec![STEPS as f64 / ran.settled.as_secs_f64()])
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        Ok(vec![self.celery.rate("step", STEPS).await?])
    }

    fn settings(&self) -> String {
        format!(
            "Each task creates and starts a container without a network, waits for it to exit, reads its logs, commits \
             it and removes it. {} Each process prefetches 1 task. Longshore's steps have new cache keys, so each keeps \
             its files as a layer of the worker's own, which is no image.",
            celery::SETTINGS
        )
    }

    fn breakdown(&self) -> String {
        self.last.as_ref().map_or_default(step_times)
    }

    async fn finish(self) -> Result<()> {
        self.celery.stop().await?;
        testbed::stop(self.fleet).await;
        Ok(())
    }
}
