//! The benchmarks of a fleet of a thousand hosts. Each side runs once, on a [`Cluster`] of its own, and the baseline is
//! version 0.4.0.

mod failover;
mod output;
mod soak;
mod submit;
mod throughput;

use std::marker::PhantomData;

pub(super) use self::failover::Failover;
pub(super) use self::output::Output;
pub(super) use self::soak::Soak;
pub(super) use self::throughput::{Creates, Steps};
use crate::cluster::{Cluster, Shape};
use crate::failure::Result;
use crate::figure::Figure;
use crate::measure::Row;
use crate::options::Side;
use crate::testbed::Testbed;

/// What a benchmark does with a fleet.
pub(crate) trait Load {
    const FIGURES: &'static [Figure];

    fn shape(_testbed: &Testbed, _side: Side) -> Result<Shape> {
        Ok(Shape::default())
    }

    /// Returns the figures of the cluster's side.
    async fn run(testbed: &Testbed, cluster: &mut Cluster) -> Result<Vec<f64>>;

    /// The method, for the report.
    fn method(testbed: &Testbed) -> String;
}

/// The benchmark of a load.
pub(crate) struct OnFleet<L> {
    testbed: Testbed,
    /// How the fleet was set up.
    setup: String,
    /// What was noted during Longshore's side.
    notes: String,
    load: PhantomData<L>,
}

impl<L: Load> Row for OnFleet<L> {
    const FIGURES: &'static [Figure] = L::FIGURES;

    const IS_LONG: bool = true;

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        Ok(Self { testbed: testbed.clone(), setup: String::new(), notes: String::new(), load: PhantomData })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        self.run(Side::Ours).await
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        self.run(Side::Baseline).await
    }

    fn settings(&self) -> String {
        format!("{} {}", L::method(&self.testbed), self.setup)
    }

    fn breakdown(&self) -> String {
        self.notes.clone()
    }

    async fn finish(self) -> Result<()> {
        Ok(())
    }
}

impl<L: Load> OnFleet<L> {
    async fn run(&mut self, side: Side) -> Result<Vec<f64>> {
        let mut cluster = Box::pin(Cluster::start(&self.testbed, side, L::shape(&self.testbed, side)?)).await?;
        let figures = Box::pin(L::run(&self.testbed, &mut cluster)).await;
        cluster.kill_coordinators().await;
        if side == Side::Ours {
            self.setup = format!(
                "A leader, a standby, RabbitMQ, Postgres, the workers and the clients share this machine. {} {}",
                cluster.workers.describe(),
                cluster.postgres.describe()
            );
            self.notes = cluster.notes;
        }
        cluster.workers.stop().await;
        figures
    }
}

/// The largest of some values, or 0.
fn largest(values: impl IntoIterator<Item = f64>) -> f64 {
    values.into_iter().fold(0.0, f64::max)
}
