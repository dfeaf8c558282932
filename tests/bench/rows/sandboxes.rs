//! Compares sandboxes driven by E2B's Python SDK with containers driven by Docker's Python SDK (`sandboxes.py`).

use longshore_tests::Fleet;
use tokio::process::Command;

use crate::failure::Result;
use crate::figure::{Figure, Goal};
use crate::measure::Row;
use crate::testbed::{self, Testbed, path_str};

/// An image that has bash and Python.
const IMAGE: &str = "longshore-test/sandbox:latest";

const IDLE_COUNT: &str = "300";

const SETTINGS: &str = "Both sides are controlled from Python and run commands with `bash -l -c`. Their containers \
    have a memory limit of 512 MiB and no network.";

pub(crate) struct Sandboxes(Clients);

pub(crate) struct Instance(Clients);

pub(crate) struct IdleSandboxes {
    clients: Clients,
    /// A second Docker Engine for the baseline, which Longshore's containers have not made grow.
    second: Testbed,
    /// How many milliseconds a command took in the last run while there was only one sandbox.
    alone: f64,
}

struct Clients {
    testbed: Testbed,
    fleet: Fleet,
}

const fn ms(name: &'static str, title: &'static str, baseline: &'static str, ratio_max: f64) -> Figure {
    Figure { name, title, unit: "ms", baseline, goal: Goal::RatioAtMost(ratio_max), limit: None }
}

impl Row for Sandboxes {
    const FIGURES: &'static [Figure] = &[
        ms(
            "sandbox-command",
            "a command in a sandbox, until its exit code is back",
            "the Docker SDK's `exec_run`",
            0.2,
        ),
        ms("sandbox-command-rex", "a command in a sandbox, compared with SWE-ReX", "SWE-ReX's `execute`", 1.0),
        ms(
            "sandbox-start-spare",
            "from creating a sandbox to its first output, with a template that is in use",
            "the Docker SDK's `run`",
            0.2,
        ),
        ms(
            "sandbox-start-new",
            "from creating a sandbox to its first output, with a template that is not in use",
            "the Docker SDK's `run`",
            0.15,
        ),
        Figure {
            limit: Some(
                "The sandbox's files are copied and flushed to disk, which takes a third of the time. Then each fork is a run that RabbitMQ and the journal record, and \
                 the eight share two cores",
            ),
            ..ms(
                "sandbox-fork",
                "forking a sandbox with 10 MB of files into 8, until every fork has printed output",
                "the Docker SDK's `commit`, then 8 parallel `run` calls",
                0.1,
            )
        },
        ms("sandbox-file-in", "uploading 100 MB to a sandbox", "`put_archive`, which `docker cp` uses", 1.5),
        ms("sandbox-file-out", "downloading 100 MB from a sandbox", "`get_archive`, which `docker cp` uses", 1.5),
    ];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        testbed.work_dir("sandboxes")?;
        Clients::start(testbed, &[]).await.map(Self)
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        self.work("ours").await
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        let mut figures = self.work("docker").await?;
        figures.splice(1..2, self.0.run(&["rex", "-", IMAGE]).await?);
        Ok(figures)
    }

    fn settings(&self) -> String {
        format!(
            "{SETTINGS} A command's time is the median of 50 commands. A startup time is the median of 5 starts that \
             are 2 s apart. The template that is not in use is new, and has files of its own on an image that \
             sandboxes have used. SWE-ReX's container also has a published port, and mounts the host's `/usr` read-only."
        )
    }

    async fn finish(self) -> Result<()> {
        testbed::stop(self.0.fleet).await;
        Ok(())
    }
}

impl Sandboxes {
    async fn work(&self, side: &str) -> Result<Vec<f64>> {
        self.0.run(&[side, "work", IMAGE, path_str(&self.0.testbed.dir.join("work/sandboxes"))?]).await
    }
}

impl Row for Instance {
    const FIGURES: &'static [Figure] = &[ms(
        "docker-instance",
        "a container as SWE-bench uses it, through `longshore docker`: create, two files in, six commands, remove",
        "the same calls of Docker's SDK to a plain Engine",
        0.4,
    )];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        Clients::start(testbed, &[]).await.map(Self)
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        let Clients { testbed, fleet } = &self.0;
        let mut command = Command::new(longshore_tests::binary::longshore());
        command.args(["docker", "--coordinator", &fleet.url(""), "--"]);
        command.arg(testbed.venv.join("bin/python")).arg(Testbed::sources().join("sandboxes.py"));
        Ok(vec![testbed::output_of(command.args(["docker", "instance", IMAGE])).await?.trim().parse()?])
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        self.0.run(&["docker", "instance", IMAGE]).await
    }

    fn settings(&self) -> String {
        "The time is the median of 5 containers that are 1 s apart. Both sides have their default network, and the \
         commands are trivial. The container is removed by force, without swebench's `stop`, which takes 15 s on a plain \
         Engine. Longshore's worker deletes the container after the call has returned."
            .to_owned()
    }

    async fn finish(self) -> Result<()> {
        testbed::stop(self.0.fleet).await;
        Ok(())
    }
}

impl Row for IdleSandboxes {
    const FIGURES: &'static [Figure] = &[
        Figure {
            name: "sandbox-idle-memory",
            title: "memory for each of 300 idle sandboxes, in all processes of the host",
            unit: "MiB",
            baseline: "a plain Docker container whose command only sleeps",
            goal: Goal::Shown,
            limit: None,
        },
        ms(
            "sandbox-idle-command",
            "a command in one of 300 idle sandboxes",
            "the same command when only one sandbox exists",
            1.5,
        ),
    ];

    const IS_LONG: bool = true;

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        let clients = Clients::start(testbed, &["--sandbox-overcommit", "32", "--sandbox-spares", "0"]).await?;
        let second = testbed.second().await?;
        make_image(&second).await?;
        Ok(Self { clients, second, alone: f64::NAN })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        let mut figures = self.clients.run(&["ours", "idle", IMAGE, IDLE_COUNT]).await?;
        self.alone = figures.pop().unwrap_or(f64::NAN);
        Ok(figures)
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        let figures = self.clients.run_on(&self.second, &["docker", "idle", IMAGE, IDLE_COUNT]).await?;
        Ok(figures.into_iter().take(1).chain([self.alone]).collect())
    }

    fn settings(&self) -> String {
        format!(
            "{SETTINGS} A command's time is the median of 11 rounds of 50 commands. Shared memory pages are counted \
             once, and the kernel's own memory is not counted."
        )
    }

    async fn finish(self) -> Result<()> {
        testbed::stop(self.clients.fleet).await;
        Ok(())
    }
}

impl Clients {
    async fn start(testbed: &Testbed, flags: &[&str]) -> Result<Self> {
        make_image(testbed).await?;
        Ok(Self { testbed: testbed.clone(), fleet: testbed.fleet(4).coordinator_args(flags).start().await })
    }

    async fn run(&self, args: &[&str]) -> Result<Vec<f64>> {
        self.run_on(&self.testbed, args).await
    }

    /// The numbers in the last line of `sandboxes.py`.
    async fn run_on(&self, testbed: &Testbed, args: &[&str]) -> Result<Vec<f64>> {
        let fleet = &self.fleet;
        // SWE-ReX connects to a port that the Engine publishes.
        let network = if args[0] == "rex" { testbed.engine_pid } else { std::process::id() };
        let mut python = Command::new("nsenter");
        python.args(["--net", "--target", &network.to_string()]).arg(testbed.venv.join("bin/python"));
        python.arg(Testbed::sources().join("sandboxes.py")).args(args).kill_on_drop(true);
        python.env("E2B_API_URL", fleet.url("/e2b")).env("E2B_SANDBOX_URL", fleet.url("/e2b/sandbox"));
        python.env("E2B_API_KEY", "e2b_00").env("DOCKER_HOST", &testbed.engine);
        let printed = testbed::output_of(&mut python).await?;
        printed.lines().last().unwrap_or_default().split(' ').map(|number| Ok(number.parse()?)).collect()
    }
}

async fn make_image(testbed: &Testbed) -> Result<()> {
    let mut image = Command::new(longshore_tests::services::root().join("scripts/base-image.sh"));
    testbed::output_of(image.args(["sandbox", IMAGE]).env("DOCKER_HOST", &testbed.engine)).await.map(drop)
}
