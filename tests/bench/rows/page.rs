//! Measures the web UI's log view in a real browser (`browser.py`), with a live log and a log of a million lines.

use std::process::Stdio;
use std::time::{Duration, Instant};

use longshore_protocol::RunId;
use longshore_tests::Fleet;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;

use crate::client::{self, now_ms};
use crate::failure::{Failure, Result};
use crate::figure::{Figure, Goal, median};
use crate::measure::Row;
use crate::naive::Naive;
use crate::testbed::{self, IMAGE, Testbed, WORKLOAD, output_of};

/// A command that prints ten lines a second, for long enough that a browser can start and see 40 of them.
const BEAT: [&str; 4] = [WORKLOAD, "beat", "10", "100"];

/// The error is the last line, so all others are searched before it.
const LONG: &str = "/usr/bin/workload numbers 999999; echo error: at last";

/// A browser that never sees its line is stuck.
const PATIENCE: Duration = Duration::from_mins(1);

pub(crate) struct Page {
    testbed: Testbed,
    fleet: Fleet,
    naive: Naive,
    /// The run with the long logs. Its steps are `passes` and `fails`.
    long: RunId,
    /// The baseline's container, which printed the same lines.
    container: String,
}

impl Row for Page {
    const FIGURES: &'static [Figure] = &[
        Figure {
            name: "page-delay",
            title: "from printing a line in a container until the web UI shows the line, median",
            unit: "ms",
            baseline: "`docker logs --follow`",
            goal: Goal::AtMost(150.0),
            limit: None,
        },
        Figure {
            name: "page-first-line",
            title: "from opening a log of 1,000,000 lines in the web UI until the first line appears",
            unit: "ms",
            baseline: "`docker logs | head -1`",
            goal: Goal::AtMost(1000.0),
            limit: None,
        },
        Figure {
            name: "page-error",
            title: "from opening a failed step's log of 1,000,000 lines until the error in the last line is marked",
            unit: "ms",
            baseline: "`docker logs | grep -m1 error`",
            goal: Goal::Shown,
            limit: None,
        },
    ];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        let naive = Naive::connect(testbed)?;
        let container = naive.start(IMAGE, &["sh", "-c", LONG]).await?;
        naive.wait(&container).await?;
        let fleet = testbed.start_fleet(1).await;
        let steps = format!("{{name: passes, run: '{LONG}'}}, {{name: fails, needs: [passes], run: '{LONG}; exit 1'}}");
        let long = client::submit(&fleet, &format!("{{name: long, defaults: {{image: '{IMAGE}'}}, steps: [{steps}]}}"))
            .await?;
        let mut events = client::Events::open(&client::http()?, &fleet, long).await?;
        while events.next().await?.is_some() {}
        Ok(Self { testbed: testbed.clone(), fleet, naive, long, container })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        let pipeline = format!("{{name: live, steps: [{{name: beat, image: '{IMAGE}', command: {BEAT:?}}}]}}");
        let live = client::submit(&self.fleet, &pipeline).await?;
        let delay = self.browse("delay", live, "beat", "").await?;
        client::passes(&self.fleet, live, Instant::now()).await?;
        let first = self.browse("until", self.long, "passes", ".row[data-line='1'] span").await?;
        Ok(vec![delay, first, self.browse("until", self.long, "fails", ".row.error span").await?])
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        let live = self.naive.start(IMAGE, &BEAT).await?;
        let opened = now_ms();
        let mut delays = Vec::new();
        self.read_until(&["logs", "--follow", &live], |line| {
            delays.extend(line.parse().ok().filter(|printed| *printed > opened).map(|printed: f64| now_ms() - printed));
            delays.len() == 40
        })
        .await?;
        self.naive.remove(&live).await?;
        let first = self.read_until(&["logs", &self.container], |_| true).await?;
        let error = self.read_until(&["logs", &self.container], |line| line.contains("error:")).await?;
        Ok(vec![median(delays), first, error])
    }

    fn settings(&self) -> String {
        "Docker uses its default json-file log driver, and its time includes the startup of the docker CLI. \
         Longshore's web UI runs in headless Chromium with an empty cache, and its time excludes the browser's \
         startup."
            .to_owned()
    }

    async fn finish(self) -> Result<()> {
        self.naive.remove(&self.container).await?;
        testbed::stop(self.fleet).await;
        Ok(())
    }
}

impl Page {
    async fn browse(&self, what: &str, run: RunId, step: &str, rows: &str) -> Result<f64> {
        let url = self.fleet.url(&format!("/runs/{run}/steps/{step}"));
        browse(&self.testbed, [what, &url, rows]).await
    }

    /// Returns the ms until `docker ARGS` has printed the line.
    async fn read_until(&self, args: &[&str], mut is_it: impl FnMut(&str) -> bool) -> Result<f64> {
        let began = Instant::now();
        let mut docker = self.testbed.docker(args).stdout(Stdio::piped()).spawn()?;
        let mut lines = BufReader::new(docker.stdout.take().expect("piped above")).lines();
        while let Some(line) = lines.next_line().await? {
            if is_it(&line) {
                return Ok(began.elapsed().as_secs_f64() * 1e3);
            }
        }
        Err(Failure::new(format!("docker {args:?} ended early")))
    }
}

/// Runs `browser.py` and returns the number that it measured.
pub(super) async fn browse(testbed: &Testbed, args: [&str; 3]) -> Result<f64> {
    let mut browser = Command::new(testbed.web_venv.join("bin/python"));
    browser.arg(Testbed::sources().join("browser.py")).args(args).kill_on_drop(true);
    Ok(tokio::time::timeout(PATIENCE, output_of(&mut browser)).await??.trim().parse()?)
}
