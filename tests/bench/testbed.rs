//! What every benchmark uses: the services that `scripts/bench.sh` started, a directory, and the image of the steps.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use longshore_tests::{Fleet, FleetBuilder, binary, process, services};
use tokio::process::Command;

use crate::failure::{Failure, Result};
use crate::options::{Setting, Side};

/// The image of most steps: busybox and [`WORKLOAD`].
pub(crate) const IMAGE: &str = "longshore-bench/base:latest";

/// An image with busybox and this machine's Python.
pub(crate) const PYTHON: &str = "longshore-bench/python:latest";

/// The program that the steps run (`workload.rs`).
pub(crate) const WORKLOAD: &str = "/usr/bin/workload";

/// The prefixes of the environment variables that name the two Engines of each image store.
const OVERLAY2: &str = "LONGSHORE_TEST_DOCKER";
const CONTAINERD: &str = "LONGSHORE_BENCH_CONTAINERD";

/// The lease in production. Heartbeats come every five seconds.
pub(crate) const LEASE_SECS: u32 = 30;

#[derive(Clone)]
pub(crate) struct Testbed {
    /// `target/bench`, with the report, the profiles and the benchmarks' directories.
    pub(crate) dir: PathBuf,
    pub(crate) setting: Setting,
    /// The optimised program of version 0.4.0. It exists if a selected benchmark needs it.
    pub(crate) release: PathBuf,
    /// The address of the Engine, which both Longshore and the baseline use. Empty if no selected benchmark needs one.
    pub(crate) engine: String,
    /// The process id of the Docker daemon.
    pub(crate) engine_pid: u32,
    /// The Engine's image store: [`OVERLAY2`] or [`CONTAINERD`].
    pub(crate) store: &'static str,
    /// Whether workers and local runs belong to an ordinary user.
    pub(crate) as_user: bool,
    /// The image of the steps.
    pub(crate) image: &'static str,
    pub(crate) amqp: String,
    /// The `docker` program that came with the Engine.
    pub(crate) docker: String,
    /// Python with Celery, SWE-ReX, and the SDKs of Docker and E2B.
    pub(crate) venv: PathBuf,
    /// Python with Playwright.
    pub(crate) web_venv: PathBuf,
}

impl Testbed {
    pub(crate) async fn find(setting: Setting, has_engines: bool) -> Result<Self> {
        let dir = services::target_dir().join("bench");
        std::fs::create_dir_all(dir.join("work"))?;
        let (engine, engine_pid) = if has_engines { find_engine(OVERLAY2, 1)? } else { Default::default() };
        let testbed = Self {
            setting,
            release: PathBuf::from(env("LONGSHORE_BENCH_RELEASE")?),
            engine,
            engine_pid,
            store: OVERLAY2,
            as_user: setting.as_user,
            image: IMAGE,
            amqp: env("LONGSHORE_TEST_AMQP")?,
            docker: env("LONGSHORE_BENCH_DOCKER")?,
            venv: PathBuf::from(env("LONGSHORE_BENCH_VENV")?),
            web_venv: PathBuf::from(env("LONGSHORE_BENCH_WEB_VENV")?),
            dir,
        };
        if !has_engines {
            return Ok(testbed);
        }
        testbed.make_image().await?;
        if setting.on_containerd { testbed.on_containerd().await } else { Ok(testbed) }
    }

    /// The size of something: `full`, or `small` with `--small`.
    pub(crate) fn size<T>(&self, full: T, small: T) -> T {
        if self.setting.is_small { small } else { full }
    }

    /// The number of simulated workers.
    pub(crate) fn workers(&self) -> usize {
        self.setting.workers.unwrap_or(self.size(1000, 10))
    }

    /// The program of one side of a benchmark that compares with version 0.4.0.
    pub(crate) fn program(&self, side: Side) -> &Path {
        match side {
            Side::Ours => binary::longshore(),
            Side::Baseline => &self.release,
        }
    }

    /// A testbed that uses the second Docker Engine, which gets the same image.
    pub(crate) async fn second(&self) -> Result<Self> {
        self.on_engine(self.store, 2).await
    }

    /// A testbed that uses a Docker Engine with the containerd image store, which gets the same image.
    pub(crate) async fn on_containerd(&self) -> Result<Self> {
        let other = self.on_engine(CONTAINERD, 1).await?;
        if !other.docker_output(&["info", "--format", "{{.DriverStatus}}"]).await?.contains("containerd") {
            return Err(Failure::new(format!("{} lacks the containerd store, which needs Docker 24", other.engine)));
        }
        Ok(other)
    }

    async fn on_engine(&self, store: &'static str, number: u8) -> Result<Self> {
        let (engine, engine_pid) = find_engine(store, number)?;
        let other = Self { engine, engine_pid, store, ..self.clone() };
        let archive = self.work_dir("saved")?.join("image.tar");
        self.docker_output(&["save", "--output", path_str(&archive)?, self.image]).await?;
        other.docker_output(&["load", "--input", path_str(&archive)?]).await?;
        Ok(other)
    }

    /// An empty directory for a benchmark.
    pub(crate) fn work_dir(&self, name: &str) -> Result<PathBuf> {
        let dir = self.dir.join("work").join(name);
        make_empty(&dir)?;
        Ok(dir)
    }

    /// The directory of this file, with the Python programs and `workload.rs`.
    pub(crate) fn sources() -> PathBuf {
        services::root().join("tests/bench")
    }

    /// The path of the steps' program, for running it directly on this machine.
    pub(crate) fn workload(&self) -> PathBuf {
        self.dir.join("work/image/workload")
    }

    /// Starts a coordinator and a worker beside the Engine.
    pub(crate) async fn start_fleet(&self, slots: u32) -> Fleet {
        self.fleet(slots).start().await
    }

    /// The builder behind `start_fleet`, for benchmarks that add workers.
    pub(crate) fn fleet(&self, slots: u32) -> FleetBuilder {
        self.coordinator().worker_at("one", &self.engine, slots)
    }

    /// Starts a coordinator without a worker.
    pub(crate) async fn start_coordinator(&self) -> Fleet {
        self.coordinator().start().await
    }

    /// The builder behind `start_coordinator`, for benchmarks that change its settings.
    pub(crate) fn coordinator(&self) -> FleetBuilder {
        Fleet::new().amqp(&self.amqp).lease_secs(LEASE_SECS).ordinary_workers(self.as_user)
    }

    /// `docker ARGS` on the Engine.
    pub(crate) fn docker(&self, args: &[&str]) -> Command {
        let mut command = Command::new(&self.docker);
        command.args(args).env("DOCKER_HOST", &self.engine).stdin(Stdio::null()).kill_on_drop(true);
        command
    }

    /// Runs `docker ARGS` and returns its output.
    pub(crate) async fn docker_output(&self, args: &[&str]) -> Result<String> {
        output_of(&mut self.docker(args)).await
    }

    /// `longshore ARGS` on the Engine, without a fleet. The command runs in `dir` and keeps its state there.
    pub(crate) fn longshore(&self, dir: &Path, args: &[&str]) -> Command {
        let state = self.state_in(dir);
        let launcher = if self.as_user { process::as_ordinary_user(&self.engine, &state) } else { Vec::new() };
        let mut command = process::command(&launcher);
        command.args(args).args(["--docker", &self.engine]).current_dir(dir).env("LONGSHORE_STATE", state);
        command.stdin(Stdio::null());
        command
    }

    /// The state directory of [`longshore`](Self::longshore).
    pub(crate) fn state_in(&self, dir: &Path) -> PathBuf {
        dir.join(if self.as_user { "user-state" } else { "state" })
    }

    /// A sentence with the Engine's version and storage driver.
    pub(crate) async fn describe_engine(&self) -> Result<String> {
        let format = "The Docker Engine is version {{.ServerVersion}}, with the storage driver `{{.Driver}}`.";
        Ok(self.docker_output(&["info", "--format", format]).await?.trim().to_owned())
    }

    /// Makes the image [`PYTHON`].
    pub(crate) async fn make_python_image(&self) -> Result<()> {
        let mut script = Command::new(services::root().join("scripts/base-image.sh"));
        output_of(script.args(["python", PYTHON]).env("DOCKER_HOST", &self.engine)).await.map(drop)
    }

    /// Hardware and versions, as a list.
    pub(crate) async fn machine(&self) -> Result<String> {
        let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
        let value = |text: String, key: &str| {
            let line = text
                .lines()
                .find_map(|line| line.strip_prefix(key)?.split_once(':').map(|(_, value)| value.trim().to_owned()));
            line.unwrap_or_else(|| "unknown".to_owned())
        };
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let processor = value(read("/proc/cpuinfo"), "model name");
        let memory =
            value(read("/proc/meminfo"), "MemTotal").trim_end_matches(" kB").parse().unwrap_or(0.0) / 1024.0 / 1024.0;
        let kernel = read("/proc/sys/kernel/osrelease");
        let version = output_of(Command::new(binary::longshore()).arg("--version")).await?;
        let hardware = format!("{cores} cores of {processor}, {memory:.0} GiB of memory, Linux {}", kernel.trim());
        let broker = package_version("rabbitmq-server").await;
        let database = package_version("postgresql").await;
        let tools = if self.engine.is_empty() { String::new() } else { self.tools().await? };
        Ok(format!("- {}\n- {hardware}\n- RabbitMQ {broker}, Postgres {database}\n{tools}", version.trim()))
    }

    /// The versions of the Engine and of the Python packages, as a list.
    async fn tools(&self) -> Result<String> {
        let engine = self
            .docker_output(&[
                "info",
                "--format",
                "{{.ServerVersion}}, {{.Driver}} on {{index (index .DriverStatus 0) 1}}, cgroup v{{.CgroupVersion}}",
            ])
            .await?;
        let python = output_of(Command::new(self.venv.join("bin/pip")).args(["freeze"])).await?;
        let measured = |line: &&str| {
            ["celery==", "docker==", "e2b==", "SQLAlchemy==", "swe-rex=="].iter().any(|name| line.starts_with(name))
        };
        let python: Vec<&str> = python.lines().filter(measured).collect();
        Ok(format!("- Docker Engine {}\n- {}\n", engine.trim(), python.join(", ")))
    }

    async fn make_image(&self) -> Result<()> {
        let dir = self.work_dir("image")?;
        let rustc = std::env::var("RUSTC").unwrap_or_else(|_| "rustc".to_owned());
        let mut compile = Command::new(rustc);
        compile.args(["--edition", "2024", "-C", "opt-level=3", "-C", "panic=abort", "-C", "strip=symbols"]);
        // Statically linked: the image has no C library.
        compile
            .args(["-C", "target-feature=+crt-static", "-o"])
            .arg(self.workload())
            .arg(Self::sources().join("workload.rs"));
        output_of(&mut compile).await?;
        let dockerfile = format!("FROM longshore-test/busybox:latest\nCOPY workload {WORKLOAD}\n");
        std::fs::write(dir.join("Dockerfile"), dockerfile)?;
        self.docker_output(&["build", "--quiet", "--tag", IMAGE, path_str(&dir)?]).await.map(drop)
    }
}

async fn package_version(package: &str) -> String {
    let version = output_of(Command::new("dpkg-query").args(["-W", "-f", "${Version}", package])).await;
    version.unwrap_or_else(|_| "of unknown version".to_owned())
}

/// The value of a variable that `scripts/bench.sh` sets.
pub(crate) fn env(name: &str) -> Result<String> {
    std::env::var(name).map_err(|_| Failure::new(format!("{name} is not set: use `make bench`")))
}

/// The address of Engine 1 or 2, and the process id of its daemon.
fn find_engine(store: &str, number: u8) -> Result<(String, u32)> {
    let pid = env(&format!("{store}_{number}_PID"))?;
    let pid = pid.parse().map_err(|_| Failure::new(format!("{pid} is not a process id")))?;
    Ok((env(&format!("{store}_{number}"))?, pid))
}

/// Stops a fleet. The worker goes first and removes its containers.
pub(crate) async fn stop(mut fleet: Fleet) {
    fleet.terminate_worker("one").await;
    fleet.kill_coordinator().await;
}

/// Runs a command and returns its output, or its errors if it fails.
pub(crate) async fn output_of(command: &mut Command) -> Result<String> {
    let what = command.as_std().get_program().to_string_lossy().into_owned();
    let output = command.stdin(Stdio::null()).output().await.map_err(|e| Failure::from(e).during(&what))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let errors = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    Err(Failure::new(format!("{what}: {}: {errors}", output.status)))
}

/// Writes all pending data to disk, so that a measurement does not pay for the writes of the one before it.
pub(crate) async fn flush_disk() -> Result<()> {
    output_of(&mut Command::new("sync")).await.map(drop)
}

/// A path as an argument.
pub(crate) fn path_str(path: &Path) -> Result<&str> {
    path.to_str().ok_or_else(|| Failure::new(format!("{} is not UTF-8", path.display())))
}

/// Makes an empty directory, deleting any existing content.
pub(crate) fn make_empty(dir: &Path) -> Result<()> {
    if dir.exists() {
        std::fs::remove_dir_all(dir)?;
    }
    Ok(std::fs::create_dir_all(dir)?)
}
