//! A step that prints a gigabyte: how fast it gets into the store, and how much memory that takes.

use std::process::Stdio;
use std::time::Instant;

use longshore_core::view::RunView;
use longshore_tests::Fleet;

use crate::client;
use crate::failure::{Failure, Result};
use crate::figure::{Figure, Goal};
use crate::measure::Row;
use crate::naive::Naive;
use crate::proc::{peak_mib, reset_peak};
use crate::profile::step_times;
use crate::testbed::{self, IMAGE, Testbed, WORKLOAD};

const BYTES: u64 = 1_000_000_000;

pub(crate) struct Output {
    testbed: Testbed,
    fleet: Fleet,
    naive: Naive,
    /// The container for `docker exec`.
    container: String,
    /// The process ids of the coordinator and the worker.
    pids: [u32; 2],
    last: Option<RunView>,
}

impl Row for Output {
    const FIGURES: &'static [Figure] = &[
        Figure {
            name: "output",
            title: "storing 1 GB of log output from one step",
            unit: "MB/s",
            baseline: "`docker exec > /dev/null`",
            goal: Goal::RatioAtLeast(2.0),
            limit: Some(
                "The baseline, `docker exec > /dev/null`, discards the output, whereas Longshore writes every byte to \
                 disk three times. The worker saves the output before sending it (P16), the broker saves it before \
                 confirming receipt, and the coordinator stores it in compressed form. On the reference machine a \
                 gigabyte takes 5.7 s of CPU time in the broker, 5 s in the worker and 8 s in the coordinator. To \
                 reach the goal on two cores, all three processes together would have to use less than 6 s of CPU \
                 time, and the broker alone needs about that much",
            ),
        },
        Figure {
            name: "output-worker-memory",
            title: "peak memory of the worker during 1 GB of log output",
            unit: "MiB",
            baseline: "the memory of dockerd during `docker exec > /dev/null`",
            goal: Goal::AtMost(64.0),
            limit: None,
        },
        Figure {
            name: "output-coordinator-memory",
            title: "peak memory of the coordinator during 1 GB of log output",
            unit: "MiB",
            baseline: "the memory of dockerd during `docker exec > /dev/null`",
            goal: Goal::AtMost(64.0),
            limit: Some(
                "The coordinator takes at most 3 MiB of unacknowledged output from the broker (its prefetch limit). \
                 But the coordinator holds several copies of that output: as AMQP frames, as JSON, as parsed lines, in \
                 the database's buffers, and in the log chunk that is being compressed for storage",
            ),
        },
    ];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        let naive = Naive::connect(testbed)?;
        let container = naive.start(IMAGE, &["sleep", "100000"]).await?;
        let mut fleet = testbed.start_fleet(1).await;
        let pids = [fleet.coordinator().pid(), fleet.worker("one").pid()];
        Ok(Self { testbed: testbed.clone(), fleet, naive, container, pids, last: None })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        for pid in self.pids {
            reset_peak(pid)?;
        }
        let pipeline = format!(
            "name: output\nsteps:\n  - {{name: spew, image: \"{IMAGE}\", command: [{WORKLOAD}, spew, \"{BYTES}\"]}}\n"
        );
        let ran = client::run(&self.fleet, &pipeline).await?;
        let step = ran.view.steps.first().ok_or_else(|| Failure::new("a run without steps"))?;
        let attempt = client::last_attempt(step)?;
        if attempt.output.map(|output| output.total()) != Some(BYTES) {
            return Err(Failure::new(format!("bytes are missing: {:?}", attempt.output)));
        }
        // From the command's start until the last byte is in the store. Creating the container does not count.
        let started = attempt.started_at_ms.unwrap_or_default().saturating_sub(ran.view.summary.submitted_at_ms);
        let seconds = ran.closed.as_secs_f64() - started as f64 / 1e3;
        self.last = Some(ran.view);
        let [coordinator, worker] = self.pids;
        Ok(vec![BYTES as f64 / 1e6 / seconds, peak_mib(worker)?, peak_mib(coordinator)?])
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        reset_peak(self.testbed.engine_pid)?;
        let began = Instant::now();
        let mut exec = self.testbed.docker(&["exec", &self.container, WORKLOAD, "spew", &BYTES.to_string()]);
        let status = exec.stdout(Stdio::null()).status().await?;
        let seconds = began.elapsed().as_secs_f64();
        if !status.success() {
            return Err(Failure::new(format!("docker exec: {status}")));
        }
        let daemon = peak_mib(self.testbed.engine_pid)?;
        Ok(vec![BYTES as f64 / 1e6 / seconds, daemon, daemon])
    }

    fn settings(&self) -> String {
        "Both sides run the same program, which prints lines of 100 bytes. The baseline's time includes the startup of \
         the docker CLI."
            .to_owned()
    }

    fn breakdown(&self) -> String {
        self.last.as_ref().map_or_default(step_times)
    }

    async fn finish(self) -> Result<()> {
        self.naive.remove(&self.container).await?;
        testbed::stop(self.fleet).await;
        Ok(())
    }
}
