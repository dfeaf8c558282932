//! A thousand rows of a data file, from one snapshot: `longshore run` as root, and as an ordinary user.

use std::path::PathBuf;
use std::time::Instant;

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

/// Scripts that imitate applying a patch and testing it. The first fails if an earlier row has left a trace.
const PATCH: &str = "cd /repo; [ ! -e new.py ]; read line < m1.py; [ \"$line\" = 'value = 0' ]; echo value = 1 > m1.py; \
                     echo value = 2 > new.py; rm m2.py";
const TEST: &str = "cd /repo; python3 -c 'import m1, m3, new; assert m1.value + new.value == 3'";
const TOUCH: &str = "touch /repo/m1.py";

pub(crate) struct Batch {
    testbed: Testbed,
    xargs: Xargs,
    /// Has the pipelines, the data and both state directories.
    dir: PathBuf,
    /// The rates of Longshore's last run that are baselines too.
    own_baselines: Vec<f64>,
}

impl Batch {
    /// Runs a pipeline file and returns the data rows per second.
    async fn rows(&self, file: &str, as_user: bool) -> Result<f64> {
        let mut command = Testbed { as_user, ..self.testbed.clone() }.longshore(&self.dir, &["run", file]);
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

const fn in_two_steps(name: &'static str, title: &'static str) -> Figure {
    let limit = "A second step costs its own messages, journal entries, process and root, which alone allow a ratio of about \
        0.7 beside a command of 20 ms. The row's snapshot adds a copy, a flush of the disk and two more roots";
    Figure { baseline: "the same rows in one step", limit: Some(limit), ..figure(name, title, 0.75) }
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
        in_two_steps("rows-two-steps", "1,000 rows that change files in one step and run Python in another, as root"),
        in_two_steps("rows-two-steps-user", "1,000 rows of these two steps, as an ordinary user"),
    ];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        testbed.make_python_image().await?;
        let context = testbed.work_dir("batch")?;
        std::fs::write(context.join("Dockerfile"), format!("FROM {PYTHON}\nRUN {PREPARE}\n"))?;
        testbed
            .docker_output(&["build", "--quiet", "--network", "none", "--tag", PREPARED, path_str(&context)?])
            .await?;

        let dir = testbed.work_dir("batch-runs")?;
        let at = |name: &str| dir.join(name);
        let tasks: Vec<String> = (0..ROWS).map(|n| format!("{{\"task_id\": \"task-{n}\"}}\n")).collect();
        std::fs::write(at("tasks.jsonl"), tasks.concat())?;
        let none = &serde_json::json!("none");
        let allow = &serde_json::json!({"allow": ["packages.test"]});
        let both = &format!("{PATCH}; {TEST}");
        for (file, script, then, network) in [
            ("patch.yaml", both.as_str(), None, none),
            ("touch.yaml", TOUCH, None, none),
            ("allow.yaml", TOUCH, None, allow),
            ("two.yaml", PATCH, Some(TEST), none),
        ] {
            let mut steps = vec![
                serde_json::json!({"name": "prepare", "image": PYTHON, "run": PREPARE}),
                serde_json::json!({"name": "solve", "from": "prepare", "run": script, "network": network,
                                   "for_each": {"file": "tasks.jsonl", "key": "task_id"}}),
            ];
            steps.extend(then.map(|run| serde_json::json!({"name": "test", "from": "solve", "run": run})));
            std::fs::write(at(file), serde_json::json!({"name": "batch", "steps": steps}).to_string())?;
        }
        let xargs = Xargs::tune(testbed, PREPARED, &["sh", "-ec", both]).await?;
        Ok(Self { testbed: testbed.clone(), xargs, dir, own_baselines: Vec::new() })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        let mut rates = Vec::new();
        for (file, as_user) in
            [("patch", false), ("patch", true), ("touch", false), ("allow", false), ("two", false), ("two", true)]
        {
            rates.push(self.rows(&format!("{file}.yaml"), as_user).await?);
        }
        self.own_baselines = vec![rates[2], rates[0], rates[1]];
        Ok(rates)
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        // The baseline is measured for only one user, because the Docker Engine does the same work for every user.
        let patch = self.xargs.rate(CONTAINERS, &["sh", "-ec", &format!("{PATCH}; {TEST}")]).await?;
        let touch = self.xargs.rate(CONTAINERS, &["sh", "-ec", TOUCH]).await?;
        Ok([&[patch, patch, touch], self.own_baselines.as_slice()].concat())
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
        Ok(())
    }
}
