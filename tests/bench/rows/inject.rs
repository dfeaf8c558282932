//! Source directories: how fast they get into a container, and that the worker's memory does not depend on their size.

use std::path::PathBuf;
use std::time::Instant;

use longshore_core::view::RunView;
use longshore_tests::Fleet;
use tokio::process::Command;

use crate::client;
use crate::failure::{Failure, Result};
use crate::figure::{Figure, Goal};
use crate::measure::Row;
use crate::naive::Naive;
use crate::proc::{peak_mib, reset_peak};
use crate::profile::step_times;
use crate::testbed::{self, IMAGE, Testbed, output_of, path_str};

const FILES: usize = 2_000;
const BYTES: u64 = 100_000_000;

/// The size for the memory benchmark: twenty times the bytes, in the same number of files.
const BYTES_LARGE: u64 = 2_000_000_000;

/// Containers with injected files are kept this long, until the benchmark has ended. Removing them earlier would
/// distort both sides' results, because a file system may create files slowly after many were deleted. For example,
/// ext4 without a journal skips every inode that was deleted in the last minute.
const KEPT_SECS: u32 = 30;

/// There are more slots than runs, because each run keeps a container and its slot.
const SLOTS: u32 = 16;

/// Memory counts as constant up to this ratio, since the allocator's usage varies randomly.
const CONSTANT: f64 = 1.25;

/// A fleet, and pipelines whose second step gets a directory.
struct Sources {
    fleet: Fleet,
    dir: PathBuf,
    last: Option<RunView>,
}

impl Sources {
    async fn set_up(testbed: &Testbed, name: &str, slots: u32) -> Result<Self> {
        Ok(Self { fleet: testbed.start_fleet(slots).await, dir: testbed.work_dir(name)?, last: None })
    }

    /// Makes a directory of this size and a pipeline that injects it. The first step creates the container, so the
    /// second step's preparation consists only of the injection. `after` holds further steps to append.
    async fn make(&self, testbed: &Testbed, name: &str, bytes: u64, after: &str) -> Result<()> {
        let mut tree = Command::new(testbed.workload());
        tree.args(["tree", path_str(&self.dir.join(name))?, &FILES.to_string(), &bytes.to_string()]);
        output_of(&mut tree).await?;
        let pipeline = format!(
            "name: inject\nsteps:\n  - {{name: first, image: \"{IMAGE}\", command: [\"true\"]}}\n  \
             - {{name: second, from: first, sources: [{{path: {name}, target: /src}}], command: [\"true\"]}}\n\
             {after}"
        );
        std::fs::write(self.dir.join(format!("{name}.yaml")), pipeline)?;
        Ok(())
    }

    /// Runs the pipeline. Returns how many seconds the worker spent preparing the second step.
    async fn inject(&mut self, name: &str) -> Result<f64> {
        // The command packs the directory and uploads it, unless the coordinator has the pack already.
        let (run, submitted) = self.fleet.submit_file(&self.dir.join(format!("{name}.yaml")));
        let (code, lines) = submitted.exits().await;
        if code != 0 {
            return Err(Failure::new(lines.join("\n")));
        }
        let view = client::until_passed(&self.fleet, run, "second").await?;
        let second = view.steps.get(1).ok_or_else(|| Failure::new("a run without a second step"))?;
        let phases = client::last_attempt(second)?.phases.ok_or_else(|| Failure::new("the attempt has no phases"))?;
        self.last = Some(view);
        Ok(phases.prepare_ms as f64 / 1e3)
    }
}

pub(crate) struct Inject {
    testbed: Testbed,
    naive: Naive,
    sources: Sources,
    kept: Vec<String>,
}

impl Row for Inject {
    const FIGURES: &'static [Figure] = &[Figure {
        name: "inject",
        title: "copying 100 MB in 2,000 files from the coordinator into a container",
        unit: "s",
        baseline: "`docker cp`",
        goal: Goal::RatioAtMost(1.0),
        limit: Some(
            "The worker fetches the files from the coordinator by HTTP, hashes them, and sends them into the container \
             by a socket: three copies, and two processes more than with docker cp",
        ),
    }];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        let sources = Sources::set_up(testbed, "inject", SLOTS).await?;
        let keeps = format!("  - {{name: keeps, from: second, command: [sleep, \"{KEPT_SECS}\"]}}\n");
        sources.make(testbed, "tree", BYTES, &keeps).await?;
        Ok(Self { testbed: testbed.clone(), naive: Naive::connect(testbed)?, sources, kept: Vec::new() })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        Ok(vec![self.sources.inject("tree").await?])
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        let container = self.naive.start(IMAGE, &["sleep", "100000"]).await?;
        let tree = self.sources.dir.join("tree");
        let to = format!("{container}:/src");
        let began = Instant::now();
        self.testbed.docker_output(&["cp", path_str(&tree)?, &to]).await?;
        let seconds = began.elapsed().as_secs_f64();
        self.kept.push(container);
        Ok(vec![seconds])
    }

    fn settings(&self) -> String {
        "The baseline copies the same directory from the page cache into a running container, and its time includes \
         the startup of the docker CLI. Both sides keep their containers until the benchmark has ended."
            .to_owned()
    }

    fn breakdown(&self) -> String {
        self.sources.last.as_ref().map_or_default(step_times)
    }

    async fn finish(self) -> Result<()> {
        for container in &self.kept {
            self.naive.remove(container).await?;
        }
        testbed::stop(self.sources.fleet).await;
        std::fs::remove_dir_all(&self.sources.dir)?;
        Ok(())
    }
}

pub(crate) struct Memory {
    sources: Sources,
    worker: u32,
}

impl Memory {
    async fn peak(&mut self, name: &str) -> Result<Vec<f64>> {
        reset_peak(self.worker)?;
        self.sources.inject(name).await?;
        Ok(vec![peak_mib(self.worker)?])
    }
}

impl Row for Memory {
    const FIGURES: &'static [Figure] = &[Figure {
        name: "inject-memory",
        title: "peak memory of a worker that copies 2 GB of files into a container",
        unit: "MiB",
        baseline: "peak memory when copying 100 MB",
        goal: Goal::RatioAtMost(CONSTANT),
        limit: None,
    }];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        let mut sources = Sources::set_up(testbed, "inject-memory", 1).await?;
        sources.make(testbed, "small", BYTES, "").await?;
        sources.make(testbed, "large", BYTES_LARGE, "").await?;
        let worker = sources.fleet.worker("one").pid();
        Ok(Self { sources, worker })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        self.peak("large").await
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        self.peak("small").await
    }

    fn settings(&self) -> String {
        format!(
            "The same worker copies both sizes, each as {FILES} files. Memory use counts as constant if the ratio is \
             at most {CONSTANT}."
        )
    }

    async fn finish(self) -> Result<()> {
        testbed::stop(self.sources.fleet).await;
        std::fs::remove_dir_all(&self.sources.dir)?;
        Ok(())
    }
}
