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
    /// The container runtime of both sides.
    runtime: &'static str,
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
        Self::start(testbed, "runc", &[]).await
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

/// The first two figures under gVisor, where every step has a container of its own.
pub(crate) struct UnderGvisor(Snapshot<false>);

impl Row for UnderGvisor {
    const FIGURES: &'static [Figure] = &[
        Figure { name: "snapshot-file-gvisor", title: "a child's wait for a snapshot of one file, gVisor", ..ONE_FILE },
        Figure {
            name: "snapshot-packages-gvisor",
            title: "a child's wait for a snapshot of Python packages, gVisor",
            goal: Goal::RatioAtMost(0.3),
            limit: Some("The parent's container must end, and the child's must start"),
            ..ONE_FILE
        },
    ];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        Snapshot::start(testbed, "runsc", &["--runtime", "runsc"]).await.map(Self)
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        self.0.breakdown.clear();
        let [one_file, packages, _] = new_scripts();
        Ok(vec![self.0.on_fleet(&one_file).await?, self.0.on_fleet(&packages).await?])
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        let [one_file, packages, _] = new_scripts();
        Ok(vec![self.0.with_docker(&one_file).await?, self.0.with_docker(&packages).await?])
    }

    fn settings(&self) -> String {
        format!("{} Both sides run under gVisor.", self.0.settings())
    }

    fn breakdown(&self) -> String {
        self.0.breakdown()
    }

    async fn finish(self) -> Result<()> {
        self.0.finish().await
    }
}

impl<const CONTAINERD: bool> Snapshot<CONTAINERD> {
    async fn start(testbed: &Testbed, runtime: &'static str, worker_flags: &[&str]) -> Result<Self> {
        let testbed = packages::testbed(testbed, CONTAINERD).await?;
        let fleet = testbed.fleet(1).args(worker_flags).start().await;
        let engine = testbed.describe_engine().await?;
        Ok(Self { testbed, fleet, engine, runtime, one_file_ms: 0.0, breakdown: String::new() })
    }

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
        let run =
            async |args: &[&str]| docker(&[&["run", "--network=none", "--runtime", self.runtime], args].concat()).await;
        let name = format!("parent-{}", Uuid::new_v4());
        testbed::flush_disk().await?;
        let parent = run(&["--name", &name, self.testbed.image, "sh", "-ec", script]).await?;
        docker(&["commit", &name, &name]).await?;
        let child = run(&["--rm", &name, WORKLOAD, "stamp"]).await?;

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
