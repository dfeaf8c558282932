//! A thousand rows of a data file, from one snapshot: `longshore run` as root, and as an ordinary user.

use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::PathBuf;
use std::time::Instant;

use tempfile::TempDir;
use tokio::process::Command;

use crate::failure::Result;
use crate::figure::{Figure, Goal};
use crate::measure::Row;
use crate::testbed::{self, PYTHON, Testbed, path_str};
use crate::xargs::Xargs;

const ROWS: usize = 1_000;

/// How many containers the baseline runs. Its rate does not depend on this number, and a thousand would take minutes
/// per run.
const CONTAINERS: usize = 100;

/// The baseline's image: [`PYTHON`] with the parent step's files.
const PREPARED: &str = "longshore-bench/prepared:latest";

/// A script that creates a small project. Each data row must find the project unchanged.
const PREPARE: &str = "mkdir /repo; cd /repo; for n in $(seq 100); do echo value = 0 > m$n.py; done";

/// A script that imitates applying a patch and testing it. It fails if an earlier row has left a trace.
const PATCH: &str = "cd /repo; [ ! -e new.py ]; read line < m1.py; [ \"$line\" = 'value = 0' ]; echo value = 1 > m1.py; \
                     echo value = 2 > new.py; rm m2.py; python3 -c 'import m1, m3, new; assert m1.value + new.value == 3'";
const TOUCH: &str = "touch /repo/m1.py";

/// `nobody`, who is given the group of the Engine's socket.
const USER: u32 = 65_534;

pub(crate) struct Batch {
    testbed: Testbed,
    xargs: Xargs,
    /// Holds a copy of the program, its files and both state directories, because the ordinary user may not have access
    /// to the checkout.
    dir: TempDir,
}

impl Batch {
    /// Runs a pipeline file and returns the data rows per second.
    async fn rows(&self, file: &str, as_user: bool) -> Result<f64> {
        let program = self.dir.path().join("longshore");
        let mut command = Command::new(if as_user { PathBuf::from("setpriv") } else { program.clone() });
        if as_user {
            let group = std::fs::metadata(self.testbed.engine.trim_start_matches("unix://"))?.gid();
            command
                .args([format!("--reuid={USER}"), format!("--regid={USER}"), format!("--groups={group}")])
                .arg(program);
        }
        let home = self.dir.path().join(if as_user { "user" } else { "root" });
        command.args(["run", file, "--docker", &self.testbed.engine]).current_dir(self.dir.path());
        command.env("LONGSHORE_STATE", home.join("state")).env("HOME", &home).env("TMPDIR", &home);
        let began = Instant::now();
        // The command succeeds only if every data row passes.
        testbed::output_of(&mut command).await?;
        Ok(ROWS as f64 / began.elapsed().as_secs_f64())
    }
}

const fn figure(name: &'static str, title: &'static str, least: f64) -> Figure {
    let baseline = "`docker run --rm --network none`, run in parallel by `xargs`";
    Figure { name, title, unit: "rows/s", baseline, goal: Goal::RatioAtLeast(least), limit: None }
}

const fn with_python(name: &'static str, title: &'static str) -> Figure {
    let limit = "Most of the time is spent in the command that each data row runs, mainly in Python. The baseline runs \
        the same command, so Longshore cannot save that time";
    Figure { limit: Some(limit), ..figure(name, title, 12.0) }
}

impl Row for Batch {
    const FIGURES: &'static [Figure] = &[
        with_python(
            "rows-patch",
            "1,000 rows that overwrite, add and delete files of their parent and run Python, as root",
        ),
        with_python(
            "rows-patch-user",
            "1,000 rows that change files and run Python, as an ordinary user who may use Docker",
        ),
        Figure {
            limit: Some(
                "Each row still starts a shell, has its container reset, and is saved in the journal. The goal is \
                 within the variation between runs",
            ),
            ..figure("rows-touch", "1,000 rows that only touch a file of their parent, as root", 25.0)
        },
        Figure {
            baseline: "the same rows without a network",
            ..figure("rows-allow", "1,000 rows that only touch a file, with an allow list", 0.8)
        },
    ];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        testbed.make_python_image().await?;
        let context = testbed.work_dir("batch")?;
        std::fs::write(context.join("Dockerfile"), format!("FROM {PYTHON}\nRUN {PREPARE}\n"))?;
        testbed
            .docker_output(&["build", "--quiet", "--network", "none", "--tag", PREPARED, path_str(&context)?])
            .await?;

        // Keep the state on disk, as the other benchmarks do. /tmp may be in memory.
        let dir = tempfile::Builder::new().prefix("longshore-bench-").tempdir_in("/var/tmp")?;
        let at = |name: &str| dir.path().join(name);
        std::fs::copy(longshore_tests::binary::longshore(), at("longshore"))?;
        let tasks: Vec<String> = (0..ROWS).map(|n| format!("{{\"task_id\": \"task-{n}\"}}\n")).collect();
        std::fs::write(at("tasks.jsonl"), tasks.concat())?;
        let none = &serde_json::json!("none");
        let allow = &serde_json::json!({"allow": ["packages.test"]});
        for (file, script, network) in
            [("patch.yaml", PATCH, none), ("touch.yaml", TOUCH, none), ("allow.yaml", TOUCH, allow)]
        {
            let steps = serde_json::json!([
                {"name": "prepare", "image": PYTHON, "run": PREPARE},
                {"name": "solve", "from": "prepare", "for_each": {"file": "tasks.jsonl", "key": "task_id"},
                 "run": script, "network": network},
            ]);
            std::fs::write(at(file), serde_json::json!({"name": "batch", "steps": steps}).to_string())?;
        }
        for home in ["root", "user"] {
            std::fs::create_dir(at(home))?;
        }
        for path in [dir.path(), &at("user")] {
            chown(path, Some(USER), Some(USER))?;
        }
        let xargs = Xargs::tune(testbed, PREPARED, &["sh", "-ec", PATCH]).await?;
        Ok(Self { testbed: testbed.clone(), xargs, dir })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        let patch = "patch.yaml";
        let touch = "touch.yaml";
        Ok(vec![
            self.rows(patch, false).await?,
            self.rows(patch, true).await?,
            self.rows(touch, false).await?,
            self.rows("allow.yaml", false).await?,
        ])
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        // The baseline is measured for only one user, because the Docker Engine does the same work for every user.
        let patch = self.xargs.rate(CONTAINERS, &["sh", "-ec", PATCH]).await?;
        Ok(vec![
            patch,
            patch,
            self.xargs.rate(CONTAINERS, &["sh", "-ec", TOUCH]).await?,
            self.rows("touch.yaml", false).await?,
        ])
    }

    fn settings(&self) -> String {
        format!(
            "The baseline starts {CONTAINERS} containers from an image that has the parent step's files. {} Longshore \
             uses the default number of slots, and its time covers the whole `longshore run`, including the parent \
             step.",
            self.xargs.settings()
        )
    }

    async fn finish(self) -> Result<()> {
        Ok(self.dir.close()?)
    }
}
