//! Measures whether giving a container a new root gets slower on a crowded host. `pivot_root` visits every thread of
//! the host, and all mounts share one lock.

use std::time::{Duration, Instant};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use longshore_engine::prelude::*;
use longshore_engine::{ContainerName, ContainerSpec, Reset};
use longshore_worker_docker::DockerEngine;

use super::start::{begin, new_name};
use crate::failure::{Failure, Result};
use crate::figure::{Figure, Goal, median};
use crate::measure::Row;
use crate::testbed::Testbed;

const CONTAINERS: usize = 1_000;
const SWITCHES: usize = 200;

/// Enough calls at once to keep the Engine busy.
const CALLS: usize = 4;

/// Stands for a step, during which the mounter prepares the next root.
const STEP: Duration = Duration::from_millis(20);

pub(crate) struct Switches {
    engine: DockerEngine,
    spec: ContainerSpec,
    /// The time of a switch before the other containers were there.
    alone_ms: f64,
}

impl Row for Switches {
    const FIGURES: &'static [Figure] = &[Figure {
        name: "switches",
        title: "cleaning one of 1,000 live containers and giving it a new root",
        unit: "ms",
        baseline: "the same when only one container exists",
        goal: Goal::RatioAtMost(5.0),
        limit: Some("`pivot_root` visits every thread of the host, and each container's shim has about ten"),
    }];

    const IS_LONG: bool = true;

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        let (engine, mut spec) = begin(testbed, "switches").await?;
        spec.wants_root = true;
        let switches = Self { engine, spec, alone_ms: f64::NAN };
        switches.create(switches.spec.name.clone()).await.map(|()| switches)
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        self.alone_ms = self.switch_ms().await?;
        let names: Vec<_> = (1..CONTAINERS).map(|_| new_name(self.spec.name.owner())).collect();
        let this = &*self;
        stream::iter(&names).map(Ok).try_for_each_concurrent(CALLS, |name| this.create(name.clone())).await?;
        let crowded_ms = self.switch_ms().await?;
        stream::iter(&names).map(Ok).try_for_each_concurrent(CALLS, |name| this.engine.destroy(name)).await?;
        Ok(vec![crowded_ms])
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        Ok(vec![self.alone_ms])
    }

    fn settings(&self) -> String {
        format!(
            "Each time is the median of {SWITCHES} resets. The other containers are idle sandboxes, on roots of their own."
        )
    }

    async fn finish(self) -> Result<()> {
        self.engine.destroy(&self.spec.name).await?;
        self.engine.end().await;
        Ok(())
    }
}

impl Switches {
    async fn create(&self, name: ContainerName) -> Result<()> {
        let mut spec = ContainerSpec { name, ..self.spec.clone() };
        // Only sandboxes come in such numbers.
        spec.command.provided.sandbox = spec.name != self.spec.name;
        let created = self.engine.create(&spec).await?;
        created.resettable.map_err(|why| Failure::new(format!("a container has no root of its own: {why:?}")))
    }

    async fn switch_ms(&self) -> Result<f64> {
        let mut times = Vec::new();
        for _ in 0..SWITCHES {
            tokio::time::sleep(STEP).await;
            let began = Instant::now();
            if let Reset::Unfit { because, .. } = self.engine.reset(&self.spec.name).await? {
                return Err(Failure::new(because));
            }
            times.push(began.elapsed().as_secs_f64() * 1000.0);
        }
        Ok(median(times))
    }
}
