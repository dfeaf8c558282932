//! Measures the time from a Git host's webhook to the step's first instruction, and how many bytes an edit costs
//! (`push.py`).

use longshore_tests::Fleet;
use tokio::process::Command;

use crate::failure::Result;
use crate::figure::{Figure, Goal};
use crate::measure::Row;
use crate::script::Script;
use crate::testbed::{self, IMAGE, Testbed, WORKLOAD};

pub(crate) struct Push {
    fleet: Fleet,
    script: Script,
}

impl Row for Push {
    const FIGURES: &'static [Figure] = &[
        Figure {
            name: "push",
            title: "from a push's webhook to the step's first instruction, with 10,000 files and a warm mirror",
            unit: "ms",
            baseline: "`git clone --depth 1`, followed by `docker run`",
            goal: Goal::RatioAtMost(0.25),
            limit: None,
        },
        Figure {
            name: "push_stored",
            title: "size of the sources that the coordinator stores for a push that changes 5 files",
            unit: "kB",
            baseline: "the total size of all files in the commit",
            goal: Goal::RatioAtMost(0.01),
            limit: None,
        },
        Figure {
            name: "submit_uploaded",
            title: "size of the sources that `longshore submit` uploads after an edit of 5 files",
            unit: "kB",
            baseline: "the total size of all files in the commit",
            goal: Goal::RatioAtMost(0.01),
            limit: None,
        },
    ];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        let mut python = Command::new(testbed.venv.join("bin/python"));
        python.arg(Testbed::sources().join("push.py")).arg(longshore_tests::binary::longshore());
        python.args([&testbed.docker, IMAGE, WORKLOAD]).arg(testbed.work_dir("push")?);
        python.env("PYTHONPATH", Testbed::sources().join("../.."));
        let mut script = Script::start(python.env("DOCKER_HOST", &testbed.engine))?;
        let fleet =
            testbed.fleet(2).with_secrets().coordinator_args(&["--public-url", &script.read().await?]).start().await;
        script.write(&fleet.url("")).await?;
        script.write(&fleet.coordinator_state().display().to_string()).await?;
        Ok(Self { fleet, script })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        self.script.measure("ours").await
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        self.script.measure("docker").await
    }

    fn settings(&self) -> String {
        "Both sides use a token to fetch from one Gitea server, which runs on the same CPU cores. The files average 6 \
         kB, and each push changes 5 of them. The baseline mounts its clone, while Longshore copies the changed files \
         into a container that starts from a snapshot of the earlier sources. Before the measurement, the benchmark \
         has Longshore pack all sources once, and then makes a first edit so that Longshore creates that snapshot."
            .to_owned()
    }

    async fn finish(self) -> Result<()> {
        self.script.finish().await?;
        testbed::stop(self.fleet).await;
        Ok(())
    }
}
