//! Sixty-four children of one snapshot, like a test matrix.

use longshore_core::view::RunView;
use longshore_tests::Fleet;

use crate::client;
use crate::failure::{Failure, Result};
use crate::figure::{Figure, Goal};
use crate::measure::Row;
use crate::profile::step_times;
use crate::testbed::{self, IMAGE, Testbed};
use crate::xargs::Xargs;

const CHILDREN: usize = 64;

/// What the children run, one figure each. The parent has written `/state`.
const COMMANDS: [&[&str]; 2] = [&["true"], &["sh", "-c", "echo child >> /state"]];

pub(crate) struct Fan {
    fleet: Fleet,
    xargs: Xargs,
    last: Option<RunView>,
}

impl Fan {
    /// Runs the child steps and returns how many finished per second.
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
}

impl Row for Fan {
    const FIGURES: &'static [Figure] = &[
        Figure {
            name: "fan64",
            title: "64 children of one snapshot that change none of its files, finished per second; the worker is root",
            unit: "steps/s",
            baseline: "`docker run --rm --network none`, run in parallel by `xargs`",
            goal: Goal::RatioAtLeast(6.0),
            limit: None,
        },
        Figure {
            name: "fan64-changing",
            title: "64 children that each change a file of their parent; the worker is root",
            unit: "steps/s",
            baseline: "`docker run --rm --network none`, run in parallel by `xargs`",
            goal: Goal::RatioAtLeast(6.0),
            limit: None,
        },
    ];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        let xargs = Xargs::tune(testbed, IMAGE, COMMANDS[0]).await?;
        Ok(Self { fleet: testbed.start_fleet(4).await, xargs, last: None })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        Ok(vec![self.children(COMMANDS[0]).await?, self.children(COMMANDS[1]).await?])
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        let rate = |argv| self.xargs.rate(CHILDREN, argv);
        Ok(vec![rate(COMMANDS[0]).await?, rate(COMMANDS[1]).await?])
    }

    fn settings(&self) -> String {
        format!("{} Longshore has 4 slots.", self.xargs.settings())
    }

    fn breakdown(&self) -> String {
        self.last.as_ref().map_or_default(step_times)
    }

    async fn finish(self) -> Result<()> {
        testbed::stop(self.fleet).await;
        Ok(())
    }
}
