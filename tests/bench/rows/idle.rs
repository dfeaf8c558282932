//! A worker without work: its memory, and how soon it is ready.

use std::time::{Duration, Instant};

use longshore_tests::Fleet;

use crate::celery::{self, Celery};
use crate::failure::Result;
use crate::figure::{Figure, Goal};
use crate::measure::Row;
use crate::proc::{resident_mib, resident_of_tree_mib};
use crate::testbed::{self, Testbed};

/// How long to sleep before measuring. It includes the first heartbeat, which allocates some memory. There is no event
/// that says a worker is idle.
const IDLE: Duration = Duration::from_secs(6);

/// Celery's processes are warm when it prints that it is ready.
const IDLE_CELERY: Duration = Duration::from_secs(1);

const PROCESSES: u32 = 2;

pub(crate) struct Idle {
    testbed: Testbed,
    fleet: Fleet,
}

impl Row for Idle {
    const FIGURES: &'static [Figure] = &[
        Figure {
            name: "idle-memory",
            title: "memory of an idle worker",
            unit: "MiB",
            baseline: "an idle Celery worker and its processes",
            goal: Goal::AtMost(20.0),
            limit: Some(
                "The memory-mapped `longshore` executable makes up two thirds of the worker's memory, and all workers \
                 on a host share those pages. The remaining third is the heap, the threads' stacks, and the frame \
                 buffers of two AMQP connections",
            ),
        },
        Figure {
            name: "ready",
            title: "from a worker's start until it takes jobs",
            unit: "ms",
            baseline: "the startup time of a Celery worker",
            goal: Goal::AtMost(200.0),
            limit: None,
        },
    ];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        let mut fleet = testbed.start_fleet(PROCESSES).await;
        fleet.terminate_worker("one").await;
        Ok(Self { testbed: testbed.clone(), fleet })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        let began = Instant::now();
        self.fleet.start_worker("one").await;
        let ready = began.elapsed();
        tokio::time::sleep(IDLE).await;
        let resident = resident_mib(self.fleet.worker("one").pid())?;
        self.fleet.terminate_worker("one").await;
        Ok(vec![resident, ready.as_secs_f64() * 1e3])
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        let celery = Celery::start(&self.testbed, PROCESSES, 1).await?;
        tokio::time::sleep(IDLE_CELERY).await;
        let resident = resident_of_tree_mib(celery.pid()?)?;
        let ready = celery.ready.as_secs_f64() * 1e3;
        celery.stop().await?;
        Ok(vec![resident, ready])
    }

    fn settings(&self) -> String {
        format!(
            "Celery runs {PROCESSES} processes, and memory pages that they share are counted once. Longshore's worker \
             has {PROCESSES} slots and an existing state directory. Each worker's startup is timed until it prints \
             \"ready\". {}",
            celery::SETTINGS
        )
    }

    async fn finish(mut self) -> Result<()> {
        self.fleet.start_worker("one").await;
        testbed::stop(self.fleet).await;
        Ok(())
    }
}
