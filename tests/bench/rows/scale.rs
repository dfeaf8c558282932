//! A million open steps in the whole coordinator, with four thousand real workers in the simulator.

use super::core_scale::{FEW, MANY};
use crate::failure::Result;
use crate::figure::{Figure, Goal};
use crate::measure::{Row, numbers_of};
use crate::testbed::Testbed;

/// Steps for each worker.
const STEPS: usize = 250;

/// The simulator's program, in the directory of this one.
const SIMULATOR: &str = "longshore-sim";

/// The small run is too short to measure accurately, so it is repeated this many times.
const FEW_ROUNDS: usize = 20;

pub(crate) struct Scale;

impl Row for Scale {
    const FIGURES: &'static [Figure] = &[Figure {
        name: "scale-step",
        title: "coordinator time per step (no store, no broker), with 1,000,000 open steps on 4,000 workers",
        unit: "us",
        baseline: "Longshore with 10,000 open steps on 40 workers",
        goal: Goal::RatioAtMost(1.2),
        limit: Some("The same as for an event. Also, four thousand real workers use the CPU's caches meanwhile"),
    }];

    const IS_LONG: bool = true;

    async fn set_up(_: &Testbed) -> Result<Self> {
        Ok(Self)
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        simulated(MANY, 1).await
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        simulated(FEW, FEW_ROUNDS).await
    }

    fn settings(&self) -> String {
        "Each measurement runs in a new process.".to_owned()
    }

    async fn finish(self) -> Result<()> {
        Ok(())
    }
}

async fn simulated(steps: usize, rounds: usize) -> Result<Vec<f64>> {
    let simulator = std::env::current_exe()?.with_file_name(SIMULATOR);
    let [workers, steps, rounds] = [steps / STEPS, steps, rounds].map(|number| number.to_string());
    let [micros] = numbers_of(&simulator, &["scale", &workers, &steps, &rounds]).await?;
    Ok(vec![micros])
}
