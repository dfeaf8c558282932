//! Measures a chain of steps while many clients follow the log of another step in the same run.

use std::fmt::Write as _;

use futures_util::future::try_join_all;
use longshore_tests::Fleet;
use tokio::sync::oneshot;

use crate::client::{self, last_attempt};
use crate::failure::{Failure, Result};
use crate::figure::{Figure, Goal};
use crate::measure::Row;
use crate::testbed::{self, IMAGE, Testbed, WORKLOAD};

const FOLLOWERS: usize = 200;

/// The length of the chain. Each step causes several transactions, and each transaction wakes every client that follows
/// any part of the run.
const STEPS: usize = 200;

/// How long the followed step prints. This is far longer than the chain takes, and the step is cancelled when the chain
/// ends.
const TALK_SECS: u64 = 120;

pub(crate) struct Followers {
    fleet: Fleet,
}

impl Row for Followers {
    const FIGURES: &'static [Figure] = &[Figure {
        name: "followers",
        title: "chain of 200 steps while 200 clients follow a log of its run, 50 lines a second",
        unit: "s",
        baseline: "the same chain with no client following a log",
        goal: Goal::RatioAtMost(1.1),
        limit: Some(
            "The coordinator sends each line 200 times, on the cores that also run the chain. The goal's margin is \
             smaller than the variation between runs of the baseline",
        ),
    }];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        Ok(Self { fleet: testbed.start_fleet(2).await })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        self.chain(FOLLOWERS).await
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        self.chain(0).await
    }

    fn settings(&self) -> String {
        "The clients read the web UI's log stream. They run on the same CPU cores as Longshore, at the lowest \
         priority. The benchmark checks that each client receives every line."
            .to_owned()
    }

    async fn finish(self) -> Result<()> {
        testbed::stop(self.fleet).await;
        Ok(())
    }
}

impl Followers {
    async fn chain(&self, followers: usize) -> Result<Vec<f64>> {
        // The followers connect during the chain's first step.
        let mut pipeline = format!(
            "name: followed\ndefaults: {{image: '{IMAGE}'}}\nsteps:\n\
             - {{name: talk, run: '{WORKLOAD} beat {TALK_SECS} 20'}}\n- {{name: s0, run: sleep 1}}\n"
        );
        for n in 1..=STEPS {
            writeln!(pipeline, "- {{name: s{n}, from: s{}, run: 'true'}}", n - 1)?;
        }
        let run = client::submit(&self.fleet, &pipeline).await?;
        let url = self.fleet.url(&format!("/v1/runs/{run}/logs?step=talk&attempt=1&follow=true&partial=true"));
        let (done, seen) = oneshot::channel();
        std::thread::spawn(move || done.send(follow(&url, followers)));
        let view = client::until_passed(&self.fleet, run, &format!("s{STEPS}")).await?;
        client::http()?.post(self.fleet.url(&format!("/v1/runs/{run}/cancel"))).send().await?.error_for_status()?;
        let seen = seen.await??;
        let printed = client::log(&self.fleet, run, "talk").await?.lines().count();
        if let Some(lines) =
            seen.iter().map(|stream| stream.matches("\"type\":\"line\"").count()).find(|lines| *lines != printed)
        {
            return Err(Failure::new(format!("a follower got {lines} of {printed} lines")));
        }
        let ended = |step: usize| Ok::<_, Failure>(last_attempt(&view.steps[step])?.ended_at_ms.unwrap_or(0));
        Ok(vec![(ended(STEPS + 1)? - ended(1)?) as f64 / 1e3])
    }
}

/// Returns what each follower received. Real clients have their own CPUs, so this thread runs at the lowest priority.
fn follow(url: &str, followers: usize) -> Result<Vec<String>> {
    // On Linux this is the priority of the calling thread.
    rustix::process::setpriority_process(None, 19)?;
    let http = client::http()?;
    let one = async |_| {
        Ok(http.get(url).header("accept", "text/event-stream").send().await?.error_for_status()?.text().await?)
    };
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(try_join_all((0..followers).map(one)))
}
