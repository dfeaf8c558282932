//! `longshore run` as a whole command, from its start to its exit.

use std::path::PathBuf;
use std::time::Instant;

use tokio::process::Command;

use super::chain;
use crate::failure::Result;
use crate::figure::{Figure, Goal};
use crate::measure::Row;
use crate::testbed::{self, IMAGE, Testbed};

/// Each measurement is the median of this many commands, because a single command is too short to give a stable time.
const REPEATS: usize = 7;

const LISTINGS: &str = "`longshore run` asks the Docker Engine for a list of snapshots when it starts, and again \
    before it exits. To make that list, the Engine has to read every snapshot. With the 140 snapshots that earlier \
    benchmarks leave behind, a listing takes 50 to 90 ms";

pub(crate) struct Run {
    testbed: Testbed,
    /// Has the pipeline files, the Dockerfile and the state directory.
    dir: PathBuf,
}

impl Row for Run {
    const FIGURES: &'static [Figure] = &[
        Figure {
            name: "run1",
            title: "`longshore run` of one step, the whole command, no network on either side",
            unit: "s",
            baseline: "`docker run --rm --network none`",
            goal: Goal::RatioAtMost(1.5),
            limit: Some(LISTINGS),
        },
        Figure {
            name: "run10",
            title: "`longshore run` of a chain of 10 steps, the whole command, no network on either side",
            unit: "s",
            baseline: chain::WITHOUT_NETWORK,
            goal: Goal::RatioAtMost(0.6),
            limit: Some(LISTINGS),
        },
    ];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        let dir = testbed.work_dir("run")?;
        let step = format!("{{name: one, steps: [{{name: s, image: '{IMAGE}', run: '{}'}}]}}", chain::command(1));
        std::fs::write(dir.join("one.yaml"), step)?;
        std::fs::write(dir.join("ten.yaml"), chain::pipeline(false, "none"))?;
        std::fs::create_dir(dir.join("context"))?;
        std::fs::write(dir.join("context/Dockerfile"), chain::dockerfile())?;
        Ok(Self { testbed: testbed.clone(), dir })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        let run = |file| self.testbed.longshore(&self.dir, &["run", file]);
        Ok(vec![median_seconds(run("one.yaml")).await?, median_seconds(run("ten.yaml")).await?])
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        let one =
            self.testbed.docker(&["run", "--rm", "--network", "none", IMAGE, "/bin/sh", "-ec", &chain::command(1)]);
        let mut ten = self.testbed.docker(&["build", "--no-cache", "--network", "none", "context"]);
        ten.env("DOCKER_BUILDKIT", "1").current_dir(&self.dir);
        Ok(vec![median_seconds(one).await?, median_seconds(ten).await?])
    }

    fn settings(&self) -> String {
        format!(
            "Both sides run the same commands in the same image, and each time is the median of {REPEATS} repetitions. \
             An earlier run has already used Longshore's state directory. Longshore stores its journal and logs, while \
             BuildKit stores ten layers."
        )
    }

    async fn finish(self) -> Result<()> {
        Ok(())
    }
}

async fn median_seconds(mut command: Command) -> Result<f64> {
    let mut seconds = Vec::new();
    for _ in 0..REPEATS {
        let began = Instant::now();
        testbed::output_of(&mut command).await?;
        seconds.push(began.elapsed().as_secs_f64());
    }
    seconds.sort_by(f64::total_cmp);
    Ok(seconds[REPEATS / 2])
}
