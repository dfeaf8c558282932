//! A child that starts on another Engine than its parent. Both Engines have the base image.

use std::marker::PhantomData;

use longshore_core::view::RunView;
use longshore_tests::Fleet;
use uuid::Uuid;

use crate::client;
use crate::failure::{Failure, Result};
use crate::figure::{Figure, Goal, on_store};
use crate::measure::Row;
use crate::naive::Naive;
use crate::packages;
use crate::profile::step_times;
use crate::registry::Registry;
use crate::testbed::{self, Testbed, WORKLOAD};

const LARGE: Figure = Figure {
    name: "move300",
    title: "moving a 300 MB layer, from the parent step's end to the child's start on another Docker Engine",
    unit: "s",
    baseline: "`docker push`, followed by `docker pull` and `docker run`",
    goal: Goal::RatioAtMost(0.35),
    limit: Some(
        "The receiver starts only when the sender has finished, and both the coordinator and the receiver flush the \
         layer to disk. On the containerd store, the baseline has compressed its layer before the timing starts",
    ),
};

const SMALL: Figure = Figure {
    name: "move1",
    title: "moving a 1 MB layer, from the parent step's end to the child's start on another Docker Engine",
    goal: Goal::RatioAtMost(0.5),
    limit: Some("Starting the child's container takes nearly half of the time, and the baseline must do that too"),
    ..LARGE
};

const PACKAGES: Figure = Figure {
    goal: Goal::RatioAtMost(0.2),
    limit: Some(
        "Sender, coordinator and receiver share two CPU cores, and need about 3 s of CPU time, nearly half of it for \
         zstd. The receiver starts only when the sender has finished. On the containerd store, the baseline has \
         compressed its layer before the timing starts",
    ),
    ..LARGE
};

/// The layer that is moved.
pub(crate) trait Layer {
    const FIGURE: Figure;
    const DESCRIPTION: &'static str;

    /// A script that writes a layer which no host has yet.
    fn script() -> String;

    /// The testbed on which the script runs.
    async fn sender(testbed: &Testbed) -> Result<Testbed>;
}

/// One file with 1 or 300 MB of random bytes.
pub(crate) enum Random<const MB: u64> {}

impl<const MB: u64> Layer for Random<MB> {
    const FIGURE: Figure = if MB == 1 { SMALL } else { LARGE };
    const DESCRIPTION: &'static str = "The data to transfer is random, and is generated anew for each run.";

    fn script() -> String {
        format!("head -c {MB}000000 /dev/urandom > /data")
    }

    async fn sender(testbed: &Testbed) -> Result<Testbed> {
        Ok(testbed.clone())
    }
}

/// Real Python packages. Their modification times make each layer new.
pub(crate) enum Packages<const CONTAINERD: bool> {}

impl<const CONTAINERD: bool> Layer for Packages<CONTAINERD> {
    const FIGURE: Figure =
        on_store!(CONTAINERD, "move-packages", "moving a layer of Python packages to another Docker Engine", PACKAGES);
    const DESCRIPTION: &'static str = packages::DESCRIPTION;

    fn script() -> String {
        packages::UNPACK.to_owned()
    }

    async fn sender(testbed: &Testbed) -> Result<Testbed> {
        packages::testbed(testbed, CONTAINERD).await
    }
}

pub(crate) struct Move<L> {
    sender: Testbed,
    receiver: Testbed,
    fleet: Fleet,
    _registry: Registry,
    engine: String,
    last: Option<RunView>,
    layer: PhantomData<L>,
}

impl<L: Layer> Move<L> {
    /// The parent's script. `sync` keeps its disk writes out of the measured transfer.
    fn fill() -> String {
        format!("{}; sync", L::script())
    }
}

impl<L: Layer> Row for Move<L> {
    const FIGURES: &'static [Figure] = &[L::FIGURE];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        let sender = L::sender(testbed).await?;
        let receiver = sender.second().await?;
        let registry = Registry::start([&sender, &receiver]).await?;
        let fleet = sender.fleet(1).worker_at("two", &receiver.engine, 1).args(&["--pool", "other"]).start().await;
        let engine = sender.describe_engine().await?;
        Ok(Self { engine, sender, receiver, fleet, _registry: registry, last: None, layer: PhantomData })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        let pipeline = format!(
            "name: move\nsteps:\n  - {{name: parent, image: \"{}\", run: \"{}\"}}\n  \
             - {{name: child, from: parent, pool: other, command: [{WORKLOAD}, stamp]}}\n",
            self.sender.image,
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
        let parent = naive.start(self.sender.image, &["sh", "-c", &Self::fill()]).await?;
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
        format!(
            "The registry listens on the loopback interface. {} Both sides are timed from the end of the snapshot to \
             the child's first instruction. {}",
            L::DESCRIPTION,
            self.engine
        )
    }

    fn breakdown(&self) -> String {
        self.last.as_ref().map_or_default(step_times)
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
