//! One output of 100 MB that a step on another Engine takes as its input.

use std::path::PathBuf;
use std::time::Instant;

use longshore_core::view::RunView;
use longshore_tests::Fleet;

use super::handover::stamp;
use crate::client;
use crate::failure::Result;
use crate::figure::{Figure, Goal};
use crate::measure::Row;
use crate::naive::Naive;
use crate::profile::step_times;
use crate::testbed::{self, IMAGE, Testbed, WORKLOAD, path_str};

const BYTES: u64 = 100_000_000;

const WHOLE: Figure = Figure {
    name: "outputs",
    title: "passing a 100 MB output, from the end of its step to the start of a step on another Engine",
    unit: "s",
    baseline: "`docker cp` out of one container and into another, plus creating and starting the second container",
    goal: Goal::RatioAtMost(1.2),
    limit: None,
};

const COPIES: Figure = Figure {
    name: "outputs-copies",
    title: "passing a 100 MB output, compared with only the two `docker cp` commands",
    baseline: "`docker cp` out of one container and into another",
    limit: Some(
        "More than half of the time goes to packing, hashing and storing the output. Longshore's time also includes \
         starting the second container, which this baseline leaves out",
    ),
    ..WHOLE
};

pub(crate) struct Outputs {
    sender: Testbed,
    receiver: Testbed,
    fleet: Fleet,
    file: PathBuf,
    last: Option<RunView>,
}

/// A script that writes a file which no host has yet. `sync` keeps the disk writes out of the measured transfer.
fn produce() -> String {
    format!("head -c {BYTES} /dev/urandom > /data; sync; {WORKLOAD} stamp")
}

/// Fails unless the whole file has arrived.
fn consume() -> String {
    format!("{WORKLOAD} stamp; test $(stat -c %s /tmp/data) = {BYTES}")
}

impl Row for Outputs {
    const FIGURES: &'static [Figure] = &[WHOLE, COPIES];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        let receiver = testbed.second().await?;
        let file = testbed.work_dir("outputs")?.join("data");
        let fleet = testbed.fleet(1).worker_at("two", &receiver.engine, 1).args(&["--pool", "other"]).start().await;
        Ok(Self { sender: testbed.clone(), receiver, fleet, file, last: None })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        let pipeline = format!(
            "name: outputs\ndefaults: {{image: \"{IMAGE}\"}}\nsteps:\n  \
             - {{name: produce, run: \"{}\", outputs: [/data]}}\n  \
             - {{name: consume, pool: other, inputs: [{{from: produce, target: /tmp}}], run: \"{}\"}}\n",
            produce(),
            consume()
        );
        let view = client::run(&self.fleet, &pipeline).await?.view;
        let (_, ended) = stamp(&client::log(&self.fleet, view.summary.run, "produce").await?)?;
        let (started, _) = stamp(&client::log(&self.fleet, view.summary.run, "consume").await?)?;
        self.last = Some(view);
        Ok(vec![started.saturating_sub(ended) as f64 / 1e9; 2])
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        let naive = Naive::connect(&self.sender)?;
        let file = path_str(&self.file)?;
        let first = naive.start(IMAGE, &["sh", "-c", &produce()]).await?;
        naive.wait(&first).await?;

        let copy_out = timed_copy(&self.sender, &format!("{first}:/data"), file).await?;
        let create = ["create", "--rm", "--network", "none", IMAGE, "sh", "-c", &consume()];
        let second = self.receiver.docker_output(&create).await?.trim().to_owned();
        let copy_in = timed_copy(&self.receiver, file, &format!("{second}:/tmp")).await?;
        let (started, _) = stamp(&self.receiver.docker_output(&["start", "--attach", &second]).await?)?;

        let (_, ended) = stamp(&naive.logs(&first).await?)?;
        naive.remove(&first).await?;
        std::fs::remove_file(file)?;
        Ok(vec![started.saturating_sub(ended) as f64 / 1e9, copy_out + copy_in])
    }

    fn settings(&self) -> String {
        "The baseline copies the data through one file in the page cache, and its time includes each startup of the \
         docker CLI. The data to transfer is random, and is generated anew for each run."
            .to_owned()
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

/// The seconds that `docker cp` takes.
async fn timed_copy(engine: &Testbed, from: &str, to: &str) -> Result<f64> {
    let began = Instant::now();
    engine.docker_output(&["cp", from, to]).await?;
    Ok(began.elapsed().as_secs_f64())
}
