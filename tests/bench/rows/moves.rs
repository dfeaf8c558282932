//! A child that starts on another Engine than its parent. Both Engines have the base image.

use longshore_core::view::RunView;
use longshore_tests::Fleet;
use uuid::Uuid;

use crate::client;
use crate::failure::{Failure, Result};
use crate::figure::{Figure, Goal};
use crate::measure::Row;
use crate::naive::Naive;
use crate::profile::step_times;
use crate::registry::Registry;
use crate::testbed::{self, IMAGE, Testbed, WORKLOAD};

const LARGE: Figure = Figure {
    name: "move300",
    title: "moving a 300 MB layer, from the parent step's end to the child's start on another Docker Engine",
    unit: "s",
    baseline: "`docker push`, followed by `docker pull` and `docker run`",
    goal: Goal::RatioAtMost(0.35),
    limit: Some(
        "Longshore computes two SHA-256 hashes: one of the layer, and one of the packed blob that is transferred. The \
         Docker Engine hashes the layer again when loading it. On a CPU without SHA instructions, Longshore's hashing \
         alone takes 7.7 s of CPU time",
    ),
};

const SMALL: Figure = Figure {
    name: "move1",
    title: "moving a 1 MB layer, from the parent step's end to the child's start on another Docker Engine",
    goal: Goal::RatioAtMost(0.5),
    limit: Some("Starting the child's container takes nearly half of the time, and the baseline must do that too"),
    ..LARGE
};

/// The benchmark for a layer of 1 or 300 MB.
pub(crate) struct Move<const MB: u64> {
    sender: Testbed,
    receiver: Testbed,
    fleet: Fleet,
    _registry: Registry,
    last: Option<RunView>,
}

impl<const MB: u64> Move<MB> {
    /// A script that writes a layer which no host has yet. `sync` keeps the disk writes out of the measured transfer.
    fn fill() -> String {
        format!("head -c {MB}000000 /dev/urandom > /data; sync")
    }
}

impl<const MB: u64> Row for Move<MB> {
    const FIGURES: &'static [Figure] = &[if MB == 1 { SMALL } else { LARGE }];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        let receiver = testbed.second().await?;
        let registry = Registry::start([testbed, &receiver]).await?;
        let fleet = testbed.fleet(1).worker_at("two", &receiver.engine, 1).args(&["--pool", "other"]).start().await;
        Ok(Self { sender: testbed.clone(), receiver, fleet, _registry: registry, last: None })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        let pipeline = format!(
            "name: move\nsteps:\n  - {{name: parent, image: \"{IMAGE}\", run: \"{}\"}}\n  \
             - {{name: child, from: parent, pool: other, command: [{WORKLOAD}, stamp]}}\n",
            Self::fill()
        );
        let view = client::run(&self.fleet, &pipeline).await?.view;
        let parent = view.steps.first().ok_or_else(|| Failure::new("a run without steps"))?;
        let ended = client::last_attempt(parent)?.ended_at_ms.ok_or_else(|| Failure::new("the parent has no end"))?;
        let log = client::log(&self.fleet, view.summary.run, "child").await?;
        self.last = Some(view);
        Ok(vec![seconds_until_stamp(ended as f64, &log)?])
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        let naive = Naive::connect(&self.sender)?;
        let image = Registry::name(&Uuid::new_v4().simple().to_string());
        let parent = naive.start(IMAGE, &["sh", "-c", &Self::fill()]).await?;
        naive.wait(&parent).await?;
        self.sender.docker_output(&["commit", &parent, &image]).await?;

        let began = client::now_ms();
        self.sender.docker_output(&["push", &image]).await?;
        self.receiver.docker_output(&["pull", &image]).await?;
        let log = self.receiver.docker_output(&["run", "--rm", "--network", "none", &image, WORKLOAD, "stamp"]).await?;

        naive.remove(&parent).await?;
        for engine in [&self.sender, &self.receiver] {
            engine.docker_output(&["rmi", &image]).await?;
        }
        Ok(vec![seconds_until_stamp(began, &log)?])
    }

    fn settings(&self) -> String {
        "The registry listens on the loopback interface. The data to transfer is random, and is generated anew for \
         each run. Both sides are timed from the end of the commit to the child's first instruction."
            .to_owned()
    }

    fn breakdown(&self) -> String {
        self.last.as_ref().map(step_times).unwrap_or_default()
    }

    async fn finish(mut self) -> Result<()> {
        self.fleet.terminate_worker("two").await;
        testbed::stop(self.fleet).await;
        Ok(())
    }
}

/// The time until the first instruction of the `workload stamp` that wrote this log.
fn seconds_until_stamp(from_ms: f64, log: &str) -> Result<f64> {
    let nanos = log.lines().find_map(|line| line.split_once(' ')?.0.parse::<f64>().ok());
    let nanos = nanos.ok_or_else(|| Failure::new(format!("the child printed no time: {log:?}")))?;
    Ok(nanos / 1e9 - from_ms / 1e3)
}
