//! Lets steps take turns in one container (`docs/internals/decisions/roots.md`), and records why a step needed a new
//! container although it has siblings, which start from the same files.

use std::io;
use std::time::Duration;

use longshore_engine::clock::now_ms;
use longshore_engine::{Engine, EngineError};
use longshore_protocol::job::Job;
use longshore_protocol::reuse::ContainerUse;
use longshore_protocol::{ImageHash, SnapshotId};
use tokio::time::timeout;

use super::{Workspace, container};
use crate::chain::Chain;
use crate::disk::records::ParkedContainer;
use crate::policy::{self, Kind};
use crate::state::context::Context;
use crate::state::fork::Fork;
use crate::state::handle::AttemptHandle;
use crate::state::pool::{Next, Spare, Waiting, kind_for};

/// How long a step waits for a container that is being reset. This is about as long as creating a new container takes.
const RESET_WAIT: Duration = Duration::from_millis(150);

impl Workspace {
    /// The siblings of a step without a parent. Returns `None` if probably no step would follow it in its container.
    pub(crate) fn fork_of_image(job: &Job, image: &str, hash: Option<ImageHash>) -> Option<Fork> {
        let shares = job.spec.features.row.is_some() || policy::keeps_own_layer(job);
        shares.then(|| Fork::of_image(SnapshotId(image.to_owned()), hash, job))
    }

    /// Takes a container that another step has left. Returns `false` if there is none that this step can use.
    pub(crate) async fn take_spare<E: Engine>(
        &mut self,
        context: &Context<E>,
        child: &AttemptHandle,
        job: &Job,
        fork: &Fork,
    ) -> io::Result<bool> {
        if !policy::shares_with_siblings(job) || fork.kin.made_with.misfit(&job.tenant, &job.spec).is_some() {
            return Ok(false);
        }
        let Ok(Some(spare)) = timeout(RESET_WAIT, context.pool.take_spare(fork)).await else { return Ok(false) };
        let Some(spare) = self.move_into(context, child, job, spare, fork).await? else { return Ok(false) };
        self.next = Some(Next::Reset(Box::new(Spare { fork: fork.clone(), is_sealed: false, ..spare })));
        Ok(true)
    }

    /// Makes a spare from the pool this step's container, with the files of `fork`. Returns `None` if it does not fit.
    pub(super) async fn move_into<E: Engine>(
        &mut self,
        context: &Context<E>,
        child: &AttemptHandle,
        job: &Job,
        spare: Spare,
        fork: &Fork,
    ) -> io::Result<Option<Spare>> {
        match fit(context, job, &spare, fork).await {
            Ok(true) => {}
            // An unused spare has the right image, so it lacks a root. It would keep its stock from being refilled.
            Ok(false) if kind_for(fork) == Kind::Unused => {
                container::remove(context, &spare.container).await;
                return Ok(None);
            }
            Ok(false) => {
                drop(context.pool.add(Waiting::Spare(Box::new(spare))));
                return Ok(None);
            }
            Err(error) => {
                tracing::info!(container = %spare.container, %error, "cannot use a spare container");
                context.pool.losses.add(fork.clone(), ContainerUse::ResetFailed);
                container::remove(context, &spare.container).await;
                return Ok(None);
            }
        }
        // P19: record the sibling's container in the same way as a container that was taken from a parent, so that a
        // restarted worker handles both alike.
        let taken = ParkedContainer {
            // Use this attempt's id, not the parent's. The log entry deletes the record of the container that is kept
            // under this id, and the parent may still have such a container.
            claim: child.claim.clone(),
            container: spare.container.clone(),
            made_with: fork.kin.made_with.clone(),
            chain: Chain::default(),
            committed: None,
            committing: false,
            may_exchange: false,
            since_ms: now_ms(),
        };
        // Assign the container to the workspace first, so that the attempt's end removes the container after an error.
        self.continue_in(&taken);
        context.attempts.take_container(&child.claim, &taken).await.map(|()| Some(spare))
    }

    /// Decides whether the container that the step is about to create will be reset for siblings. Returns why the step
    /// needs a new container.
    pub(super) fn join<E: Engine>(&mut self, context: &Context<E>, job: &Job, fork: Fork) -> ContainerUse {
        let lost = context.pool.losses.take(&fork);
        match lost {
            _ if job.spec.features.fresh => ContainerUse::Fresh,
            _ if self.made_with.misfit(&job.tenant, &job.spec).is_some() => ContainerUse::Unshared,
            _ if !self.may_share(context) => ContainerUse::Disabled,
            _ if !policy::shares_with_siblings(job) => ContainerUse::FilesKept,
            lost => {
                let spare = Spare { first: fork.clone(), fork, is_sealed: false, container: self.container.clone() };
                self.next = Some(Next::Reset(Box::new(spare)));
                lost.unwrap_or(ContainerUse::NoneWaiting)
            }
        }
    }

    /// Records that the container will not be reset.
    pub(super) fn lose(&mut self, why: ContainerUse) {
        self.next = self.next.take().map(|next| next.lost(why)).map(|(fork, why)| Next::Lost(Box::new(fork), why));
    }

    fn may_share<E: Engine>(&self, context: &Context<E>) -> bool {
        self.supervised && context.limit(Kind::Spare).admits_any()
    }
}

/// Prepares a container that another step has left for this step. Returns `false` if it cannot get the step's files.
async fn fit<E: Engine>(context: &Context<E>, job: &Job, spare: &Spare, fork: &Fork) -> Result<bool, EngineError> {
    let (engine, container) = (&context.engine, &spare.container);
    // Check that the container is still running. An Engine restart stops all spare containers, and each stopped
    // container would cost the step one attempt.
    engine.ping(container).await?;
    let has_files = spare.fork == *fork && !spare.is_sealed;
    if !has_files
        && !engine.switch(container, fork.snapshot.as_str(), policy::base_form(job), fork.user.as_deref()).await?
    {
        return Ok(false);
    }
    engine.set_limits(container, &job.spec.resources).await.map(|()| true)
}
