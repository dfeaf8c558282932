//! Holds the files of a debug session in a temporary container. Do not drop a future of this module halfway, or the
//! Engine could finish the call after [`Scratch::clear`] has cleaned up.

use std::io::Cursor;

use longshore_engine::{Cleaned, CommandSpec, ContainerName, ContainerSpec, Engine, EngineError, Entrypoint};
use longshore_protocol::debug::{Lineage, PastStep};
use longshore_protocol::features::Shape;
use longshore_protocol::{Attempt, ExecutionId, Fence, SnapshotId, WorkerId};

use crate::files::filter::END_MARK;
use crate::state::context::Context;
use crate::step::command::{self, Paths};
use crate::step::features::rows;
use crate::workspace::{commit, container};

/// The attempt number that marks the snapshots of debug sessions. No real attempt has this number.
const NO_ATTEMPT: Attempt = Attempt(0);

pub(super) struct Scratch<'a, E> {
    pub(super) context: &'a Context<E>,
    lineage: &'a Lineage,
    /// Identifies the most recent container or command. The session's id serves as the execution id.
    fence: Fence,
    /// The image from which the next container is created, unless a container already exists.
    pub(super) image: String,
    /// The snapshot that `image` names, if it was committed for this session.
    own_snapshot: Option<SnapshotId>,
    container: Option<ContainerSpec>,
}

impl<'a, E: Engine> Scratch<'a, E> {
    pub(super) fn new(context: &'a Context<E>, session: ExecutionId, lineage: &'a Lineage) -> Self {
        let fence = Fence { execution: session, attempt: NO_ATTEMPT, owner: context.id.clone() };
        Self { context, lineage, fence, image: String::new(), own_snapshot: None, container: None }
    }

    /// Builds a step's command, with its data row but without its secrets. Every call uses a new attempt, so that a
    /// supervisor treats the command as new.
    pub(super) async fn command(&mut self, step: &PastStep, entrypoint: &Entrypoint) -> CommandSpec {
        let PastStep { name, spec, attempt, .. } = step;
        let mut env = command::environment(self.lineage.run, name, attempt.attempt, spec, Paths::default());
        // P18: remove the environment variable with the fencing token. External systems take that token as proof that
        // the command is the only running attempt of its step.
        env.retain(|(name, _)| name != command::FENCE_VARIABLE);
        let is_supervised = self.context.supervised().await;
        let mut command = command::of(self.next_fence(), spec, entrypoint, env);
        command.provided.disk_bytes = spec.features.disk_bytes.filter(|_| is_supervised);
        rows::give(command, spec, is_supervised)
    }

    /// Commits an idle container, and makes the result the image for the session's next container.
    pub(super) async fn copy_from(&mut self, container: &ContainerName) -> Result<(), EngineError> {
        let context = self.context;
        let id = new_snapshot(&self.context.id);
        self.image = id.to_string();
        self.own_snapshot = Some(id.clone());
        let _permit = context.call_limits.commit.acquire().await;
        context.engine.commit(container, &id).await.map(drop)
    }

    /// Returns a container with the session's current files and the settings of `step`, in which `command` can start.
    /// The step's caches are replaced with plain directories, because anything written to the real caches would outlive
    /// the session.
    pub(super) async fn container_for(
        &mut self,
        step: &PastStep,
        command: &CommandSpec,
    ) -> Result<ContainerName, EngineError> {
        let name = self.reuse_or_create(step, command).await?;
        for cache in &step.spec.features.shape.caches {
            self.context.engine.inject(&name, step.spec.user.as_deref(), &cache.path, Cursor::new(END_MARK)).await?;
        }
        Ok(name)
    }

    async fn reuse_or_create(&mut self, step: &PastStep, command: &CommandSpec) -> Result<ContainerName, EngineError> {
        let mut shape = Shape { caches: Vec::new(), ..step.spec.features.shape.clone() };
        for mount in &mut shape.datasets {
            mount.version = None; // a session sees the host's current files
            self.context.datasets.attach(mount);
        }
        shape.datasets.retain(|mount| mount.source.is_some());
        if let Some(ContainerSpec { name, network, shape: had, .. }) = self.container.clone() {
            let engine = &self.context.engine;
            let is_clean = self.context.supervised().await && engine.clean(&name).await? == Cleaned::Ready;
            let fits = is_clean && network == step.spec.network && had == shape;
            if fits && engine.set_limits(&name, &step.spec.resources).await.is_ok() {
                return Ok(name);
            }
            self.copy_from(&name).await?;
            container::remove(self.context, &name).await;
        }
        let spec = ContainerSpec {
            name: ContainerName::of(self.next_fence()),
            image: self.image.clone(),
            command: command.clone(),
            resources: step.spec.resources,
            network: step.spec.network,
            tenant: self.lineage.tenant.clone(),
            shape,
            hosts: Vec::new(),
            wants_root: true,
        };
        self.container = Some(spec.clone());
        container::create(self.context, &spec).await?;
        // The session's snapshot can be removed now. The snapshot's files remain for as long as the container exists.
        self.remove_own_snapshot().await;
        Ok(spec.name)
    }

    /// The default command of the image that the session's current files are based on.
    pub(super) async fn entrypoint(&mut self) -> Result<Entrypoint, EngineError> {
        // Commit the current container first, because the snapshot that it was created from might have been removed.
        if let Some(name) = self.container.as_ref().map(|container| container.name.clone()) {
            self.copy_from(&name).await?;
            container::remove(self.context, &name).await;
            self.container = None;
        }
        self.context.engine.entrypoint(&self.image).await
    }

    /// Removes everything that the session has created.
    pub(super) async fn clear(&mut self) {
        if let Some(container) = self.container.take() {
            container::remove(self.context, &container.name).await;
        }
        self.remove_own_snapshot().await;
    }

    async fn remove_own_snapshot(&mut self) {
        if let Some(id) = self.own_snapshot.take() {
            commit::remove_snapshot(self.context, &id).await;
        }
    }

    fn next_fence(&mut self) -> &Fence {
        self.fence.attempt = self.fence.attempt.next();
        &self.fence
    }
}

fn new_snapshot(owner: &WorkerId) -> SnapshotId {
    SnapshotId::ephemeral(&Fence { execution: super::new_id(), attempt: NO_ATTEMPT, owner: owner.clone() })
}

/// Removes the snapshots that debug sessions left behind when the worker was killed. Call before any session begins.
pub(crate) async fn sweep<E: Engine>(context: &Context<E>) {
    let is_own = |id: &SnapshotId| id.owner().is_some_and(|owner| owner.eq_ignore_ascii_case(context.id.as_str()));
    for id in context.snapshots.all() {
        if is_own(&id) && id.as_str().ends_with(&format!("-{NO_ATTEMPT}")) {
            commit::remove_snapshot(context, &id).await;
        }
    }
}
