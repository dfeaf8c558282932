//! Starts a runner. It is registered only when its sandbox is ready, so no job is assigned to a runner without room.

use std::sync::Arc;

use longshore_protocol::process::wall_ms;
use longshore_sandboxes::{Sandbox, SandboxError};
use longshore_storage::store::documents::Collection as _;

use crate::error::Result;
use crate::runner::{Record, Records, Runner, Stage};
use crate::{command, program, warm};

/// The time between the starts of two runner programs of a repository.
const STAGGER: std::time::Duration = std::time::Duration::from_millis(200);

impl Runner {
    /// The whole life of a new runner.
    pub(crate) async fn serve(&self) -> Result<()> {
        let wanted_at_ms = wall_ms();
        let (sandbox, was_warm) = Box::pin(self.create_sandbox()).await?;
        let created = sandbox.record();
        let run = created.place().ok_or(SandboxError::Abandoned)?.claim.run;
        let profile = self.profile.clone();
        let mut record = Record { sandbox: created.id.clone(), run, profile, was_warm, wanted_at_ms, id: None };
        let launched = Box::pin(self.launch(sandbox, &mut record)).await;
        // A start that reports an error may have taken effect.
        launched.and(Box::pin(self.follow(record)).await)
    }

    /// Also returns whether the sandbox has warm directories.
    async fn create_sandbox(&self) -> Result<(Arc<Sandbox>, bool)> {
        let fleet = &self.shared.fleet;
        *self.stage.lock() = Stage::Installing;
        let base = program::layer(fleet, &self.forge(), &self.profile, &self.unwanted).await?;
        let layer = warm::layer(fleet, &self.profile, &base).await?.unwrap_or(base);
        *self.stage.lock() = Stage::AwaitingRoom;
        let created = fleet.create(self.profile.sandbox(layer.files.clone())?, &self.unwanted).await;
        if let Err(SandboxError::FilesLost(_)) = created {
            fleet.forget_layer(&layer).await?;
        }
        Ok((created?, layer.depth > 0))
    }

    async fn launch(&self, sandbox: Arc<Sandbox>, record: &mut Record) -> Result<()> {
        let fleet = &self.shared.fleet;
        fleet.service.save(Records::put(&record.sandbox, record, None)).await?;
        let registration = self.forge().register_runner(&record.name(), &self.profile.runs_on).await?;
        record.id = Some(registration.id);
        fleet.service.save(Records::put(&record.sandbox, record, None)).await?;
        // Of two runners that ask Gitea for a job at the same moment, one may get none, and is not offered the next.
        let turn = fleet.lock(&self.profile.repository.id).await;
        fleet.term.spawn(async move {
            tokio::time::sleep(STAGGER).await;
            drop(turn);
        });
        Ok(fleet.sandboxes.start(sandbox.into(), command::of(&self.profile, registration)).await.map(drop)?)
    }
}
