//! Compares two ways to start a command in a running container: Longshore's supervisor and `docker exec`.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use longshore_engine::prelude::*;
use longshore_engine::{CommandSpec, ContainerName, ContainerSpec, ExecMode, Provided, WorkerSetup};
use longshore_protocol::features::Shape;
use longshore_protocol::job::{Network, Resources};
use longshore_protocol::{Attempt, ExecutionId, Fence, WorkerId};
use longshore_worker_docker::DockerEngine;
use uuid::Uuid;

use super::handover::stamp;
use crate::failure::{Failure, Result};
use crate::figure::{Figure, Goal, median};
use crate::measure::Row;
use crate::naive::Naive;
use crate::testbed::{IMAGE, Testbed, WORKLOAD};

/// Starts in each run: enough for a steady median, within a second or two.
const STARTS: usize = 40;
const EXECS: usize = 20;

/// The supervisor needs a timeout. These commands take less than a millisecond.
const LIMIT: Duration = Duration::from_mins(1);

pub(crate) struct Start {
    engine: DockerEngine,
    naive: Naive,
    container: ContainerName,
    /// The container for `docker exec`.
    other: String,
}

impl Start {
    fn command() -> CommandSpec {
        CommandSpec {
            attempt: Uuid::new_v4().to_string(),
            argv: vec![WORKLOAD.to_owned(), "stamp".to_owned()],
            env: Vec::new(),
            workdir: None,
            user: None,
            limit: LIMIT,
            lease: None,
            provided: Provided::default(),
        }
    }

    /// Starts a command. Returns the ms until its first instruction.
    async fn start(&self) -> Result<f64> {
        let began = now_ns()?;
        let mut running = self.engine.start(&self.container, &Self::command()).await?;
        let mut text = Vec::new();
        while let Some(piece) = running.output.recv().await {
            text.extend_from_slice(&piece.bytes);
        }
        running.exit.await??;
        let (first, _) = stamp(&String::from_utf8_lossy(&text))?;
        // The cleanup between two steps is not part of a start.
        self.engine.clean(&self.container).await?;
        Ok(first.saturating_sub(began) as f64 / 1e6)
    }
}

impl Row for Start {
    const FIGURES: &'static [Figure] = &[Figure {
        name: "start",
        title: "from the start of a command in a running container to its first instruction",
        unit: "ms",
        baseline: "`docker exec`",
        goal: Goal::RatioAtMost(0.05),
        limit: None,
    }];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        let (engine, spec) = begin(testbed, "start").await?;
        engine.create(&spec).await?;
        let naive = Naive::connect(testbed)?;
        let other = naive.start(IMAGE, &["sleep", "100000"]).await?;
        Ok(Self { engine, naive, container: spec.name, other })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        let mut all = Vec::new();
        for _ in 0..STARTS {
            all.push(self.start().await?);
        }
        Ok(vec![median(all)])
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        let mut all = Vec::new();
        for _ in 0..EXECS {
            let began = now_ns()?;
            let text = self.naive.exec(&self.other, &[WORKLOAD, "stamp"]).await?;
            all.push(stamp(&text)?.0.saturating_sub(began) as f64 / 1e6);
        }
        Ok(vec![median(all)])
    }

    fn settings(&self) -> String {
        format!(
            "The baseline's time covers the two API calls of `docker exec`, and excludes the startup of the docker \
             CLI. The figures are the medians of {EXECS} commands for Docker and {STARTS} commands for Longshore."
        )
    }

    async fn finish(self) -> Result<()> {
        self.naive.remove(&self.other).await?;
        self.engine.destroy(&self.container).await?;
        self.engine.end().await;
        Ok(())
    }
}

/// Connects to the Engine as a new worker, and describes a container for it.
pub(super) async fn begin(testbed: &Testbed, name: &str) -> Result<(DockerEngine, ContainerSpec)> {
    let owner: WorkerId = format!("bench-{}", Uuid::new_v4().simple()).parse()?;
    let engine = DockerEngine::connect(Some(&testbed.engine)).await?;
    let orphan = Duration::from_mins(10);
    engine.begin(WorkerSetup::new(owner.clone(), testbed.work_dir(name)?, orphan)).await?;
    if let ExecMode::Direct { because } = engine.exec_mode().await? {
        return Err(Failure::new(format!("no supervisor can be used here: {because}")));
    }
    let spec = ContainerSpec {
        name: new_name(owner),
        image: engine.ensure_image(IMAGE).await?.id.0,
        command: Start::command(),
        resources: Resources::default(),
        network: Network::None,
        shape: Shape::default(),
        hosts: Vec::new(),
        wants_root: false,
        tenant: "default".to_owned(),
    };
    Ok((engine, spec))
}

pub(super) fn new_name(owner: WorkerId) -> ContainerName {
    ContainerName::of(&Fence { execution: ExecutionId(Uuid::new_v4()), attempt: Attempt::FIRST, owner })
}

fn now_ns() -> Result<u64> {
    Ok(u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_nanos())?)
}
