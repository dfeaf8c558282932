//! A pipeline of real size beside `BuildKit`, as whole commands: with an empty cache, after an edit, and unchanged.

use std::fmt::Write as _;
use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::PathBuf;
use std::time::Instant;

use serde_json::json;
use tokio::process::Command;
use uuid::Uuid;

use crate::failure::{Failure, Result};
use crate::figure::{Figure, Goal, on_store};
use crate::measure::Row;
use crate::packages::{self, UNPACK};
use crate::testbed::{self, Testbed};

const COMPILE: &str = "python -m compileall -q django/db django/template django/utils";

/// Modules of Django's own test suite. Each runs in a step of its own.
const CHECKS: [&str; 4] = ["test_text", "test_html", "test_http", "test_datastructures"];

const COLD: Figure = Figure {
    name: "",
    title: "",
    unit: "s",
    baseline: "`DOCKER_BUILDKIT=1 docker build --network none`",
    goal: Goal::RatioAtMost(0.85),
    limit: Some("Most of the time goes to the steps' own commands, which BuildKit runs too"),
};

const EDITED: Figure = Figure { goal: Goal::RatioAtMost(0.65), ..COLD };

const FIRST_EDIT: Figure = Figure {
    limit: Some("After the first edit, Longshore unpacks the whole source tree again, so that later runs can reuse it"),
    ..EDITED
};

const UNCHANGED: Figure = Figure {
    limit: Some("`longshore run` starts a coordinator and a worker, and checks the metadata of every source file"),
    goal: Goal::RatioAtMost(0.5),
    ..EDITED
};

pub(crate) struct Project<const CONTAINERD: bool> {
    testbed: Testbed,
    /// Has the pipeline file, the Dockerfile, the source tree and Longshore's state directory.
    dir: PathBuf,
    engine: String,
    /// What Longshore printed in its last four runs.
    printed: String,
}

/// The four runs of one side.
#[derive(Default)]
struct Runs {
    seconds: Vec<f64>,
    printed: String,
}

impl<const CONTAINERD: bool> Row for Project<CONTAINERD> {
    const FIGURES: &'static [Figure] = &[
        on_store!(CONTAINERD, "project-cold", "Python project with an empty cache", COLD),
        on_store!(CONTAINERD, "project-first-edit", "Python project after the first edit of a source file", FIRST_EDIT),
        on_store!(CONTAINERD, "project-edited", "Python project after a later edit of a source file", EDITED),
        on_store!(CONTAINERD, "project-unchanged", "Python project with nothing changed", UNCHANGED),
    ];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        let testbed = packages::testbed(testbed, CONTAINERD).await?;
        let dir = testbed.work_dir("project")?;
        packages::unpack_django(&dir.join("source")).await?;
        Ok(Self { engine: testbed.describe_engine().await?, testbed, dir, printed: String::new() })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        std::fs::write(self.dir.join("pipeline.json"), pipeline(self.testbed.image))?;
        let runs = self.run_four_times(self.testbed.longshore(&self.dir, &["run", "pipeline.json"])).await?;
        testbed::output_of(&mut self.testbed.longshore(&self.dir, &["gc", "--keep", "0s"])).await?;
        // `gc` keeps the packed sources and their index, which a first run would not have.
        std::fs::remove_dir_all(self.testbed.state_in(&self.dir))?;
        self.printed = runs.printed;
        Ok(runs.seconds)
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        std::fs::write(self.dir.join("Dockerfile"), dockerfile(self.testbed.image))?;
        let mut build = self.testbed.docker(&["build", "--network", "none", "--file", "Dockerfile", "source"]);
        build.env("DOCKER_BUILDKIT", "1").current_dir(&self.dir);
        let runs = self.run_four_times(build).await?;
        self.testbed.docker_output(&["builder", "prune", "--all", "--force"]).await?;
        Ok(runs.seconds)
    }

    fn settings(&self) -> String {
        format!(
            "One step unpacks packages, the next gets Django's source tree and compiles a part of it, and four steps \
             each run a module of Django's tests. {} Both sides cache every step, have no network, and are timed from \
             start to exit. Longshore runs without a fleet. It keeps only the results of the four checks, while \
             BuildKit keeps their layers and exports an image of four empty files. {}",
            packages::DESCRIPTION,
            self.engine
        )
    }

    fn breakdown(&self) -> String {
        self.printed.clone()
    }

    async fn finish(self) -> Result<()> {
        Ok(())
    }
}

impl<const CONTAINERD: bool> Project<CONTAINERD> {
    /// Runs a new pipeline, runs it again after each of two edits, and then once more without an edit.
    async fn run_four_times(&self, mut command: Command) -> Result<Runs> {
        let mut runs = Runs::default();
        for edits in [true, true, true, false] {
            let mark = edits.then(|| self.edit()).transpose()?;
            testbed::flush_disk().await?;
            let began = Instant::now();
            let output = command.output().await?;
            runs.seconds.push(began.elapsed().as_secs_f64());
            let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
            if !output.status.success() || mark.is_some_and(|mark| printed.matches(&mark).count() < CHECKS.len()) {
                return Err(Failure::new(format!("not every check passed with the edited source: {printed}")));
            }
            // Leave out the steps' own output.
            runs.printed.extend(printed.split_inclusive('\n').filter(|line| !line.contains(" | ")));
        }
        Ok(runs)
    }

    /// Makes Django print a new mark when it is imported, and returns the mark.
    fn edit(&self) -> Result<String> {
        let mark = Uuid::new_v4().to_string();
        let mut file = OpenOptions::new().append(true).open(self.dir.join("source/django/__init__.py"))?;
        writeln!(file, "print('{mark}')")?;
        Ok(mark)
    }
}

/// A first command that no cache has seen.
fn new_install() -> String {
    format!("{UNPACK}; true {}", Uuid::new_v4())
}

fn check(module: &str) -> String {
    format!("PYTHONPATH=/src:/packages python tests/runtests.py --parallel 1 utils_tests.{module} && touch /passed")
}

fn pipeline(image: &str) -> String {
    let sources = json!([{"path": "source", "target": "/src"}]);
    let mut steps = vec![
        json!({"name": "install", "image": image, "cache": true, "run": new_install()}),
        json!({"name": "compile", "from": "install", "cache": true, "sources": sources, "run": COMPILE}),
    ];
    steps.extend(CHECKS.map(|name| json!({"name": name, "from": "compile", "cache": true, "run": check(name)})));
    json!({"name": "project", "defaults": {"network": "none", "workdir": "/src"}, "steps": steps}).to_string()
}

/// The last stage takes an empty file from each check, because `BuildKit` skips the stages that it does not need.
fn dockerfile(image: &str) -> String {
    let mut stages = format!("FROM {image} AS compile\nWORKDIR /src\nRUN {}\nCOPY . .\nRUN {COMPILE}\n", new_install());
    let mut last = String::from("FROM scratch\n");
    for name in CHECKS {
        let _ = writeln!(stages, "FROM compile AS {name}\nRUN {}", check(name));
        let _ = writeln!(last, "COPY --from={name} /passed /{name}");
    }
    stages + &last
}
