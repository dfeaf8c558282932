//! Sixty-four children of one snapshot, like a test matrix.

use std::process::Stdio;
use std::time::Instant;

use longshore_core::view::RunView;
use longshore_tests::Fleet;
use tokio::io::AsyncWriteExt as _;

use crate::client;
use crate::failure::{Failure, Result};
use crate::figure::{Figure, Goal};
use crate::measure::Row;
use crate::profile::step_times;
use crate::testbed::{self, IMAGE, Testbed};

const CHILDREN: usize = 64;

/// What the children run, one figure each. The parent has written `/state`.
const COMMANDS: [&[&str]; 2] = [&["true"], &["sh", "-c", "echo child >> /state"]];

/// Containers for each try of `-P`: more than twice the largest value.
const TRIED: usize = 20;

pub(crate) struct Fan {
    testbed: Testbed,
    fleet: Fleet,
    /// Containers a second with `-P` 1 to 8.
    tried: Vec<f64>,
    best: usize,
    last: Option<RunView>,
}

impl Fan {
    /// Returns children a second.
    async fn children(&mut self, argv: &[&str]) -> Result<f64> {
        let numbers: Vec<String> = (1..=CHILDREN).map(|n| n.to_string()).collect();
        let pipeline = format!(
            "name: fan\ndefaults: {{image: \"{IMAGE}\"}}\nsteps:\n  - {{name: root, run: echo root > /state}}\n  \
             - {{name: child, from: root, matrix: {{n: [{}]}}, command: {argv:?}}}\n",
            numbers.join(", ")
        );
        let ran = client::run(&self.fleet, &pipeline).await?;
        let root = ran.view.steps.first().ok_or_else(|| Failure::new("a run without steps"))?;
        let from = client::last_attempt(root)?.ended_at_ms;
        let until = ran.view.summary.settled_at_ms;
        let (Some(from), Some(until)) = (from, until) else { return Err(Failure::new("the run has no end")) };
        self.last = Some(ran.view);
        Ok(CHILDREN as f64 * 1e3 / until.saturating_sub(from) as f64)
    }

    /// Runs `seq N | xargs -P parallel -I{} docker run …`. Returns containers a second.
    async fn docker_run(testbed: &Testbed, parallel: usize, containers: usize, argv: &[&str]) -> Result<f64> {
        let mut command = tokio::process::Command::new("xargs");
        command.args(["-P", &parallel.to_string(), "-I{}", &testbed.docker, "run", "--rm", "--network", "none", IMAGE]);
        command.args(argv).env("DOCKER_HOST", &testbed.engine).stdin(Stdio::piped()).kill_on_drop(true);
        let began = Instant::now();
        let mut xargs = command.spawn()?;
        let numbers: Vec<String> = (0..containers).map(|n| n.to_string()).collect();
        let mut stdin = xargs.stdin.take().ok_or_else(|| Failure::new("xargs has an input"))?;
        stdin.write_all((numbers.join("\n") + "\n").as_bytes()).await?;
        drop(stdin);
        let status = xargs.wait().await?;
        if !status.success() {
            return Err(Failure::new(format!("docker run under xargs: {status}")));
        }
        Ok(containers as f64 / began.elapsed().as_secs_f64())
    }
}

impl Row for Fan {
    const FIGURES: &'static [Figure] = &[
        Figure {
            name: "fan64",
            title: "64 children of one snapshot that change none of its files, finished per second; the worker is root",
            unit: "steps/s",
            baseline: "docker run --rm --network none under xargs",
            goal: Goal::RatioAtLeast(6.0),
            limit: None,
        },
        Figure {
            name: "fan64-changing",
            title: "64 children that each change a file, or any 64 if the worker is not root: a new container each",
            unit: "steps/s",
            baseline: "docker run --rm --network none under xargs",
            goal: Goal::RatioAtLeast(6.0),
            limit: Some(
                "A changed file cannot be taken back through an overlay (docs/internals/decisions/siblings.md), so each child needs \
                 the Engine to create, start and remove a container. Longshore saves only its network namespace",
            ),
        },
    ];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        let mut tried = Vec::new();
        for parallel in 1..=8 {
            tried.push(Self::docker_run(testbed, parallel, TRIED, COMMANDS[0]).await?);
        }
        let best = (0..tried.len()).max_by(|a, b| tried[*a].total_cmp(&tried[*b])).unwrap_or(0) + 1;
        let fleet = testbed.start_fleet(4).await;
        Ok(Self { testbed: testbed.clone(), fleet, tried, best, last: None })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        Ok(vec![self.children(COMMANDS[0]).await?, self.children(COMMANDS[1]).await?])
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        let rate = |argv| Self::docker_run(&self.testbed, self.best, CHILDREN, argv);
        Ok(vec![rate(COMMANDS[0]).await?, rate(COMMANDS[1]).await?])
    }

    fn settings(&self) -> String {
        let tried: Vec<String> = self.tried.iter().map(|rate| format!("{rate:.1}")).collect();
        format!(
            "-P {}, the best of -P 1…8 ({} a second with {TRIED} each); Longshore with 4 slots",
            self.best,
            tried.join(", ")
        )
    }

    fn breakdown(&self) -> String {
        self.last.as_ref().map(step_times).unwrap_or_default()
    }

    async fn finish(self) -> Result<()> {
        testbed::stop(self.fleet).await;
        Ok(())
    }
}
