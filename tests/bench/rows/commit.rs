//! A commit of 100 MB: what Longshore adds to the Engine's API call.

use std::time::Instant;

use longshore_core::view::RunView;
use longshore_tests::Fleet;

use crate::client;
use crate::failure::{Failure, Result};
use crate::figure::{Figure, Goal};
use crate::measure::Row;
use crate::naive::Naive;
use crate::profile::step_times;
use crate::testbed::{self, IMAGE, Testbed};

/// Longshore and the baseline write the same number of bytes. `sync` keeps the disk writes out of the measured commit.
const COMMAND: &str = "head -c 100000000 /dev/urandom > /data; sync";

pub(crate) struct Commit {
    fleet: Fleet,
    naive: Naive,
    last: Option<RunView>,
}

impl Row for Commit {
    const FIGURES: &'static [Figure] = &[Figure {
        name: "commit100",
        title: "commit of 100 MB",
        unit: "s",
        baseline: "a direct call to the Engine's API",
        goal: Goal::RatioAtMost(1.05),
        limit: None,
    }];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        Ok(Self { fleet: testbed.start_fleet(1).await, naive: Naive::connect(testbed)?, last: None })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        let pipeline = format!(
            "name: commit\nsteps:\n  - {{name: fill, image: \"{IMAGE}\", snapshot: always, run: \"{COMMAND}\"}}\n"
        );
        let ran = client::run(&self.fleet, &pipeline).await?;
        let step = ran.view.steps.first().ok_or_else(|| Failure::new("a run without steps"))?;
        let attempt = client::last_attempt(step)?;
        let phases = attempt.phases.ok_or_else(|| Failure::new("the attempt has no phases"))?;
        // Delete the snapshot, so that every run starts with the same disk usage.
        if let Some(snapshot) = &attempt.snapshot {
            self.naive.remove_image(snapshot.as_str()).await?;
        }
        self.last = Some(ran.view);
        Ok(vec![phases.snapshot_ms as f64 / 1e3])
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        let container = self.naive.start(IMAGE, &["sh", "-c", COMMAND]).await?;
        self.naive.wait(&container).await?;
        let began = Instant::now();
        let image = self.naive.commit(&container).await?;
        let seconds = began.elapsed().as_secs_f64();
        self.naive.remove(&container).await?;
        self.naive.remove_image(&image).await?;
        Ok(vec![seconds])
    }

    fn settings(&self) -> String {
        "The baseline calls `POST /commit` with `pause=false` on a container that has exited. Longshore's time is \
         measured by the worker."
            .to_owned()
    }

    fn breakdown(&self) -> String {
        self.last.as_ref().map_or_default(step_times)
    }

    async fn finish(self) -> Result<()> {
        testbed::stop(self.fleet).await;
        Ok(())
    }
}
