//! The usual way to run many containers: `seq N | xargs -P parallel -I{} docker run …`.

use std::process::Stdio;
use std::time::Instant;

use tokio::io::AsyncWriteExt as _;

use crate::failure::{Failure, Result};
use crate::testbed::Testbed;

/// How many containers each trial of a `-P` value runs. This is more than twice the largest value tried.
const TRIED: usize = 20;

pub(crate) struct Xargs {
    testbed: Testbed,
    image: &'static str,
    /// The containers per second with each `-P` from 1 to 8.
    tried: Vec<f64>,
    parallel: usize,
}

impl Xargs {
    /// Finds the best `-P` for a command.
    pub(crate) async fn tune(testbed: &Testbed, image: &'static str, argv: &[&str]) -> Result<Self> {
        let mut xargs = Self { testbed: testbed.clone(), image, tried: Vec::new(), parallel: 1 };
        for parallel in 1..=8 {
            xargs.parallel = parallel;
            xargs.tried.push(xargs.rate(TRIED, argv).await?);
        }
        let tried = &xargs.tried;
        xargs.parallel = (0..tried.len()).max_by(|a, b| tried[*a].total_cmp(&tried[*b])).unwrap_or(0) + 1;
        Ok(xargs)
    }

    /// Runs the containers and returns how many finished per second.
    pub(crate) async fn rate(&self, containers: usize, argv: &[&str]) -> Result<f64> {
        let Self { testbed, image, parallel, .. } = self;
        let mut command = tokio::process::Command::new("xargs");
        command.args(["-P", &parallel.to_string(), "-I{}", &testbed.docker, "run", "--rm", "--network", "none", image]);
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

    /// Describes the baseline's settings, for the report.
    pub(crate) fn settings(&self) -> String {
        let tried: Vec<String> = self.tried.iter().map(|rate| format!("{rate:.1}")).collect();
        format!(
            "xargs runs with -P {}, which was the fastest of -P 1 to -P 8. Those eight settings, in order, reached {} \
             containers a second, in trials of {TRIED} containers each.",
            self.parallel,
            tried.join(", ")
        )
    }
}
