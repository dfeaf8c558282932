//! Measures how long a child waits for its parent's snapshot, and how that time grows with the parent's files.

use longshore_tests::Fleet;
use longshore_tests::engine::remove_images;
use serde_json::json;
use uuid::Uuid;

use super::handover::gaps_ms;
use crate::client;
use crate::failure::{Failure, Result};
use crate::figure::{Figure, Goal, on_store};
use crate::measure::Row;
use crate::packages::{self, UNPACK};
use crate::profile::step_times;
use crate::testbed::{self, Testbed, WORKLOAD};

const ONE_FILE: Figure = Figure {
    name: "",
    title: "",
    unit: "ms",
    baseline: "`docker commit`, followed by `docker run`",
    goal: Goal::Shown,
    limit: Some(
        "The worker lists and measures the parent's files, and the kernel frees their inodes when the container ends",
    ),
};
const PACKAGES: Figure = Figure { goal: Goal::RatioAtMost(0.15), ..ONE_FILE };
const MANY_FILES: Figure = Figure { goal: Goal::RatioAtMost(0.05), ..ONE_FILE };
const GROWTH: Figure = Figure { baseline: "Longshore with one file", goal: Goal::RatioAtMost(3.0), ..ONE_FILE };

pub(crate) struct Snapshot<const CONTAINERD: bool> {
    testbed: Testbed,
    fleet: Fleet,
    engine: String,
    /// Longshore's last time for one file.
    one_file_ms: f64,
    breakdown: String,
}

impl<const CONTAINERD: bool> Row for Snapshot<CONTAINERD> {
    const FIGURES: &'static [Figure] = &[
        on_store!(CONTAINERD, "snapshot-file", "a child's wait for a snapshot of one file", ONE_FILE),
        on_store!(CONTAINERD, "snapshot-packages", "a child's wait for a snapshot of Python packages", PACKAGES),
        on_store!(CONTAINERD, "snapshot-files", "a child's wait for a snapshot of 100,000 files of 1 kB", MANY_FILES),
        on_store!(CONTAINERD, "snapshot-growth", "a child's wait for 100,000 files, compared with one file", GROWTH),
    ];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        let testbed = packages::testbed(testbed, CONTAINERD).await?;
        let fleet = testbed.start_fleet(1).await;
        let engine = testbed.describe_engine().await?;
        Ok(Self { testbed, fleet, engine, one_file_ms: 0.0, breakdown: String::new() })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        self.breakdown.clear();
        let [one_file, packages, many_files] = new_scripts();
        self.one_file_ms = self.on_fleet(&one_file).await?;
        let packages_ms = self.on_fleet(&packages).await?;
        let many_files_ms = self.on_fleet(&many_files).await?;
        Ok(vec![self.one_file_ms, packages_ms, many_files_ms, many_files_ms])
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        let mut waits = Vec::new();
        for script in new_scripts() {
            waits.push(self.with_docker(&script).await?);
        }
        waits.push(self.one_file_ms);
        Ok(waits)
    }

    fn settings(&self) -> String {
        format!(
            "Both sides are timed from the parent's last instruction to the child's first, and have no network. \
             Longshore's parent step has `cache: true`, so that it needs a snapshot. Only Longshore flushes the \
             snapshot to disk. {} {}",
            packages::DESCRIPTION,
            self.engine
        )
    }

    fn breakdown(&self) -> String {
        self.breakdown.clone()
    }

    async fn finish(self) -> Result<()> {
        testbed::stop(self.fleet).await;
        Ok(())
    }
}

impl<const CONTAINERD: bool> Snapshot<CONTAINERD> {
    async fn on_fleet(&mut self, script: &str) -> Result<f64> {
        let pipeline = json!({"name": "snapshot", "steps": [
            {"name": "parent", "image": self.testbed.image, "cache": true, "run": script},
            {"name": "child", "from": "parent", "command": [WORKLOAD, "stamp"]},
        ]});
        testbed::flush_disk().await?;
        let view = client::run(&self.fleet, &pipeline.to_string()).await?.view;
        let parent = client::log(&self.fleet, view.summary.run, "parent").await?;
        let child = client::log(&self.fleet, view.summary.run, "child").await?;
        self.breakdown += &step_times(&view);

        let snapshot = client::last_attempt(&view.steps[0])?.snapshot.as_ref();
        let snapshot = snapshot.ok_or_else(|| Failure::new("the parent has no snapshot"))?;
        remove_images(&self.testbed.engine, &[snapshot.as_str()]);
        Ok(gaps_ms(&[parent, child])?[0])
    }

    async fn with_docker(&self, script: &str) -> Result<f64> {
        let docker = async |args: &[&str]| self.testbed.docker_output(args).await;
        let name = format!("parent-{}", Uuid::new_v4());
        testbed::flush_disk().await?;
        let parent =
            docker(&["run", "--network=none", "--name", &name, self.testbed.image, "sh", "-ec", script]).await?;
        docker(&["commit", &name, &name]).await?;
        let child = docker(&["run", "--network=none", "--rm", &name, WORKLOAD, "stamp"]).await?;

        docker(&["rm", &name]).await?;
        docker(&["rmi", &name]).await?;
        Ok(gaps_ms(&[parent, child])?[0])
    }
}

/// The parents' scripts for one file, the packages and 100,000 files. No cache has seen them.
fn new_scripts() -> [String; 3] {
    let many_files = format!("{WORKLOAD} tree /files 100000 100000000");
    ["true", UNPACK, &many_files].map(|fill| format!("echo {} > /new; {fill}; {WORKLOAD} stamp", Uuid::new_v4()))
}
