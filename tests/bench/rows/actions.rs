//! From a push to the green mark of an Actions workflow (`actions.py`).

use tokio::process::Command;

use crate::failure::Result;
use crate::figure::{Figure, Goal};
use crate::measure::Row;
use crate::script::Script;
use crate::testbed::Testbed;

pub(crate) struct Actions(Script);

impl Row for Actions {
    const FIGURES: &'static [Figure] = &[
        Figure {
            name: "actions",
            title: "from a push to the end of an Actions workflow that installs 300 MB of packages and runs a test",
            unit: "s",
            baseline: "Gitea's own runner in Docker mode, with its cache server",
            goal: Goal::RatioAtMost(0.8),
            limit: Some("Both sides run the same steps, and most of the time goes to pip, which unpacks the packages"),
        },
        Figure {
            name: "actions-index",
            title: "what that workflow downloads from the package index",
            unit: "MB",
            baseline: "its first run",
            goal: Goal::AtMost(0.0),
            limit: None,
        },
    ];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        let mut script = Command::new(Testbed::sources().join("../../scripts/bench-actions.sh"));
        Script::start(script.arg(testbed.work_dir("actions")?)).map(Self)
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        self.0.measure("ours").await
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        self.0.measure("gitea").await
    }

    fn settings(&self) -> String {
        "Both sides have the same workflow, image, runner program and Engine. The workflow checks out, restores pip's \
         cache with `@actions/cache`, installs wheels without compiling them, and imports NumPy. The wheels have 95 MB, \
         and 314 MB unpacked. The baseline's runner is already polling, at its default intervals, and uses the host's \
         network."
            .to_owned()
    }

    async fn finish(self) -> Result<()> {
        self.0.finish().await
    }
}
