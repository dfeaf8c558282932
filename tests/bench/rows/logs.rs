//! Reads a log of ten million short lines: any cost for each line shows here.

use std::process::Stdio;
use std::time::Instant;

use longshore_protocol::RunId;
use longshore_tests::Fleet;
use longshore_tests::binary;
use tokio::process::Command;

use crate::client;
use crate::failure::{Failure, Result};
use crate::figure::{Figure, Goal};
use crate::measure::Row;
use crate::naive::Naive;
use crate::testbed::{self, IMAGE, Testbed, WORKLOAD};

const LINES: u64 = 10_000_000;

/// The numbers from 1 to [`LINES`] with their newlines.
const BYTES: u64 = 78_888_897;

pub(crate) struct Logs {
    testbed: Testbed,
    fleet: Fleet,
    naive: Naive,
    run: RunId,
    /// The baseline's container, which printed the same lines.
    container: String,
}

impl Row for Logs {
    const FIGURES: &'static [Figure] = &[Figure {
        name: "logs",
        title: "reading a log of 10,000,000 short lines, 79 MB",
        unit: "s",
        baseline: "`docker logs > /dev/null`",
        goal: Goal::RatioAtMost(0.05),
        limit: None,
    }];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        let naive = Naive::connect(testbed)?;
        let lines = LINES.to_string();
        let container = naive.start(IMAGE, &[WORKLOAD, "numbers", &lines]).await?;
        naive.wait(&container).await?;
        let fleet = testbed.start_fleet(1).await;
        let pipeline = format!(
            "name: logs\nsteps:\n  - {{name: numbers, image: \"{IMAGE}\", command: [{WORKLOAD}, numbers, \"{LINES}\"]}}\n"
        );
        let run = client::run(&fleet, &pipeline).await?.view.summary.run;
        let log = client::log(&fleet, run, "numbers").await?;
        if log.len() as u64 != BYTES || !log.ends_with(&format!("\n{LINES}\n")) {
            return Err(Failure::new(format!("the log has {} bytes, not {BYTES}", log.len())));
        }
        Ok(Self { testbed: testbed.clone(), fleet, naive, run, container })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        let mut logs = Command::new(binary::longshore());
        logs.args(["logs", &self.run.to_string(), "numbers", "--coordinator", &self.fleet.url("")]);
        timed(logs).await
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        timed(self.testbed.docker(&["logs", &self.container])).await
    }

    fn settings(&self) -> String {
        "Docker reads the same lines from its default json-file log driver, and its time includes the startup of the \
         docker CLI. Longshore's side runs `longshore logs > /dev/null`, which reads from the coordinator over HTTP."
            .to_owned()
    }

    async fn finish(self) -> Result<()> {
        self.naive.remove(&self.container).await?;
        testbed::stop(self.fleet).await;
        Ok(())
    }
}

/// Runs a command with its output to `/dev/null`. Returns the seconds that it took.
async fn timed(mut command: Command) -> Result<Vec<f64>> {
    let began = Instant::now();
    let status = command.stdin(Stdio::null()).stdout(Stdio::null()).kill_on_drop(true).status().await?;
    let seconds = began.elapsed().as_secs_f64();
    if status.success() { Ok(vec![seconds]) } else { Err(Failure::new(format!("{command:?}: {status}"))) }
}
