//! Gives a step its container. That is either the container that its parent step has left (a parked container, P19), a
//! container that one of its [`siblings`](super::siblings) has left, or a new container.
//!
//! Whoever cleans, commits, takes or removes a parked container holds its lock. So a child cannot start during a clean
//! or a commit.

use longshore_engine::{CommandSpec, ContainerSpec, Created, Engine, EngineError, ErrorClass};
use longshore_protocol::fit::MadeWith;
use longshore_protocol::job::Job;
use longshore_protocol::reuse::ContainerUse;
use longshore_protocol::{Fence, SnapshotId};

use super::evict::{evict_parked, unpark};
use super::{Workspace, container};
use crate::disk::records::{AttemptKey, ParkedContainer};
use crate::metrics::{COMMITS_AVOIDED, PARENTS};
use crate::output::writer::SpoolWriter;
use crate::policy::{self, Cause};
use crate::state::context::Context;
use crate::state::fork::Fork;
use crate::state::handle::AttemptHandle;
use crate::state::pool::Waiting;

/// Where a child finds its parent's files.
pub(crate) enum Inherited {
    /// The files are in the container that the workspace has now.
    Container,
    /// The parent's files are in a snapshot on the Engine, which the `Fork` names. The caller must
    /// [`create`](Workspace::create) a container from that snapshot.
    Snapshot(Box<Fork>),
    Lost,
}

impl Workspace {
    /// Finds the parent step's files. Tries the parent's own container first, and then a container that a sibling step
    /// has left, or a snapshot under any of its possible names. If the parent's container cannot be used, the reason is
    /// written to `log`.
    pub(crate) async fn inherit<E: Engine>(
        &mut self,
        context: &Context<E>,
        child: &AttemptHandle,
        job: &Job,
        parent: &Fence,
        snapshot: Option<SnapshotId>,
        log: &mut SpoolWriter,
    ) -> Result<Inherited, TakeError> {
        let key = AttemptKey::new(parent.execution, parent.attempt);
        let fork_of = |snapshot| Fork::of_parent(key, snapshot, job);
        let found = |what: &'static str, inherited| {
            metrics::counter!(PARENTS, "found" => what).increment(1);
            Ok(inherited)
        };
        let committed = match take_parked(context, child, job, key).await? {
            Taken::Container(parked) => {
                self.continue_in(&parked);
                return found("parked", Inherited::Container);
            }
            Taken::Snapshot(id) => Some(id),
            Taken::Nothing { because: None } => None,
            Taken::Nothing { because: Some(because) } => {
                // Ignore a disk error here, because it is reported when the step's log is closed.
                let _ = log
                    .note(&format!("the step cannot use its parent's container and gets a new one: {because}"))
                    .await;
                None
            }
        };
        // Try the parent's ephemeral snapshot too, even if the job does not name it. The worker may have committed the
        // parent's container after the parent finished.
        for id in committed.into_iter().chain(snapshot).chain([SnapshotId::ephemeral(parent)]) {
            let fork = fork_of(id.clone());
            if self.take_spare(context, child, job, &fork).await? {
                return found("spare", Inherited::Container);
            }
            if context.retrying("snapshot_exists", || context.engine.snapshot_exists(&id)).await? {
                return found("snapshot", Inherited::Snapshot(Box::new(fork)));
            }
            if context.snapshots.has(&id) {
                // Nobody has removed it, so it has lost a layer, which running steps may be using.
                context.host_disk.image_lost.send_replace(());
                // What is left of it would keep its other layers and its base image on the disk.
                Box::pin(super::commit::remove_snapshot(context, &id)).await;
            }
            context.snapshots.remove(&id);
        }
        found("lost", Inherited::Lost)
    }

    /// Describes the workspace's own container, on an image or a snapshot that the Engine has. `command` is the first
    /// command that it will run.
    pub(crate) fn describe(&self, job: &Job, image: String, command: CommandSpec) -> ContainerSpec {
        let name = self.container.clone();
        let MadeWith { tenant, network, shape } = self.made_with.clone();
        let hosts = job.spec.features.sidecars().map(|service| service.name.clone()).collect();
        ContainerSpec {
            name,
            image,
            command,
            resources: job.spec.resources,
            network,
            tenant,
            shape,
            hosts,
            wants_root: policy::wants_root(job),
        }
    }

    /// Creates the container that [`describe`](Self::describe) has returned. `fork` names the step's siblings, if it can
    /// have any.
    pub(crate) async fn create<E: Engine>(
        &mut self,
        context: &Context<E>,
        job: &Job,
        spec: &ContainerSpec,
        fork: Option<Fork>,
    ) -> Result<Created, EngineError> {
        self.next = None;
        let origin = fork.map(|fork| self.join(context, job, fork));
        let created = container::create(context, spec).await?;
        // Fail if the command was built for a supervisor, which was only assumed to work. A retry will go without.
        let may_differ = context.config.findings.is_some() || created.resettable == Err(ContainerUse::Disabled);
        if may_differ && context.supervised().await != self.supervised {
            context.settle_capabilities().await;
            let reason = "supervisors no longer work here".to_owned();
            return Err(EngineError::Refused { operation: "create", status: 409, reason });
        }
        self.lacks_root = !created.has_root;
        if let Err(why) = created.resettable {
            self.lose(why);
        }
        self.origin = origin.or(self.origin);
        Ok(created)
    }

    pub(super) fn continue_in(&mut self, taken: &ParkedContainer) {
        self.container = taken.container.clone();
        self.chain = taken.chain;
        self.origin = Some(ContainerUse::Reused);
    }
}

/// What a child step gets when it tries to take over its parent's container.
enum Taken {
    /// The child has taken the container, and that is recorded on disk.
    Container(Box<ParkedContainer>),
    /// The child cannot continue in the container, but this snapshot has the same files.
    Snapshot(SnapshotId),
    /// No container was kept for the parent step, or the container is gone.
    Nothing {
        /// The reason why the parent's container is unavailable, if known. It is written to the child step's log.
        because: Option<String>,
    },
}

impl Taken {
    fn without_container(evicted: Result<SnapshotId, Option<String>>) -> Self {
        match evicted {
            Ok(id) => Self::Snapshot(id),
            Err(because) => Self::Nothing { because },
        }
    }
}

/// An error while taking a parent's container or files. A retry might succeed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TakeError {
    #[error("the worker's disk: {0}")]
    Disk(#[from] std::io::Error),
    #[error(transparent)]
    Engine(#[from] EngineError),
}

/// P19: gives a child the container that its parent step has left, if the child can run in it. Otherwise tries to give
/// the child a snapshot of that container. Waits until nobody else works with the container.
async fn take_parked<E: Engine>(
    context: &Context<E>,
    child: &AttemptHandle,
    job: &Job,
    parent: AttemptKey,
) -> Result<Taken, TakeError> {
    let Some(row) = context.pool.parked(parent) else { return Ok(Taken::Nothing { because: None }) };
    let mut locked = row.lock().await;
    let parked = match &mut *locked.container {
        Waiting::Parked(parked) => parked,
        Waiting::Gone { because } => return Ok(Taken::Nothing { because: because.clone() }),
        Waiting::Spare(_) | Waiting::Retired(..) => unreachable!("a row's kind does not change"),
    };
    if job.spec.features.row.as_ref().is_some_and(|row| row.from_snapshot) {
        return Ok(Taken::without_container(evict_parked(context, &mut locked, Cause::Unfit, None).await));
    }
    if let Some(because) = misfit(context, job, parked).await? {
        return Ok(Taken::without_container(evict_parked(context, &mut locked, Cause::Unfit, Some(because)).await));
    }
    if context.attempts.waiting_for(parent) > 1 {
        // The coordinator expected one child, but two are waiting here, for example because a job was dispatched again.
        return Ok(Taken::without_container(evict_parked(context, &mut locked, Cause::Shared, None).await));
    }
    let parked = parked.clone();
    // From here on the container no longer counts as a copy of the parent's files, even if what follows fails.
    locked.take();
    context.pool.forget(&locked.row);
    if let Err(error) = context.attempts.take_container(&child.claim, &parked).await {
        // Remove the container here. It has no owner but is still marked as in use, so the periodic cleanup would not
        // remove it.
        tracing::error!(container = %parked.container, %error, "removing a parked container: cannot record its reuse");
        unpark(context, &locked.row, &parked).await;
        return Err(error.into());
    }
    metrics::counter!(COMMITS_AVOIDED).increment(1);
    Ok(Taken::Container(parked))
}

/// Returns the reason, if any, why a step cannot run in the container that its parent has left. If the step fits, this
/// also gives the container the step's resource limits.
async fn misfit<E: Engine>(
    context: &Context<E>,
    job: &Job,
    parked: &ParkedContainer,
) -> Result<Option<String>, TakeError> {
    if let Some(because) = parked.made_with.misfit(&job.tenant, &job.spec) {
        return Ok(Some(because.to_owned()));
    }
    match context.retrying("fit", || context.engine.set_limits(&parked.container, &job.spec.resources)).await {
        Ok(()) => Ok(None),
        // The error is a temporary failure of the Engine and not a problem with the container, so the container is kept
        // for the next try.
        Err(error) if error.class() == ErrorClass::Retry => Err(error.into()),
        Err(error) => Ok(Some(error.to_string())),
    }
}
