//! A million open steps in the core alone, with ten thousand modelled workers, without disk and broker.

use crate::failure::{Failure, Result};
use crate::figure::{Figure, Goal};
use crate::measure::{Row, numbers_of};
use crate::testbed::Testbed;

#[path = "../../../coordinator/core/tests/core_scale/measure.rs"]
mod measure;

pub(super) const MANY: usize = 1_000_000;
pub(super) const FEW: usize = 10_000;

/// Steps for each modelled worker.
const STEPS: usize = 100;

pub(crate) struct Core {
    last: Option<[f64; 5]>,
}

impl Row for Core {
    const FIGURES: &'static [Figure] = &[
        Figure {
            name: "scale-event",
            title: "time that the core takes per event, with 1,000,000 open steps on 10,000 workers",
            unit: "us",
            baseline: "Longshore with 10,000 open steps on 100 workers",
            goal: Goal::RatioAtMost(1.2),
            limit: Some(
                "The scheduler's data takes a hundred times as much memory as in the baseline, so the same \
                 instructions miss the CPU's caches more often",
            ),
        },
        Figure {
            name: "scale-bytes",
            title: "memory of the core for each of 1,000,000 open steps",
            unit: "B",
            baseline: "Longshore with 10,000 steps on 100 workers",
            goal: Goal::AtMost(1024.0),
            limit: None,
        },
        Figure {
            name: "scale-share",
            title: "fairness between 100 tenants that all have waiting steps (Jain's index)",
            unit: "",
            baseline: "Longshore with 10,000 steps on 100 workers",
            goal: Goal::AtLeast(0.95),
            limit: None,
        },
        Figure {
            name: "scale-delay",
            title: "wait of a 3-step run for its first slot on that busy fleet, p99 of 200 runs; steps take 1 to 10 s",
            unit: "s",
            baseline: "Longshore with 10,000 steps on 100 workers",
            goal: Goal::AtMost(10.0),
            limit: None,
        },
    ];

    async fn set_up(_: &Testbed) -> Result<Self> {
        Ok(Self { last: None })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        let measured = measured(MANY).await?;
        self.last = Some(measured);
        Ok(figures(measured))
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        Ok(figures(measured(FEW).await?))
    }

    fn settings(&self) -> String {
        let details = |[micros, _, _, median, _]: [f64; 5]| {
            format!(
                " In the last measurement with 1,000,000 steps, the scheduler handled {:.0} events a second, and a \
                 3-step run waited a median of {median:.1} s for its first slot.",
                1e6 / micros
            )
        };
        format!("Each measurement runs in a new process.{}", self.last.map_or_default(details))
    }

    async fn finish(self) -> Result<()> {
        Ok(())
    }
}

fn figures([micros, bytes, jain, _, worst]: [f64; 5]) -> Vec<f64> {
    vec![micros, bytes, jain, worst]
}

/// The hidden command with which this program starts itself for [`print_measurement`].
pub(crate) const COMMAND: &str = "steps-at-scale";

/// Measures the core with this number of steps and prints the result. Argument: STEPS.
pub(crate) fn print_measurement(args: &[String]) -> Result<()> {
    let steps = args.first().and_then(|steps| steps.parse().ok()).ok_or_else(|| Failure::new("STEPS"))?;
    let measure::Measured { bytes_of_a_step, micros_of_an_event, jain, delay: [median, worst] } =
        measure::measure(steps / STEPS, steps, (MANY / 10 / steps).max(1));
    println!("{micros_of_an_event} {bytes_of_a_step} {jain} {median} {worst}");
    Ok(())
}

async fn measured(steps: usize) -> Result<[f64; 5]> {
    numbers_of(&std::env::current_exe()?, &[COMMAND, &steps.to_string()]).await
}
