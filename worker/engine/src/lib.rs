//! What a worker needs of a container Engine: the trait [`Engine`]. `worker/docker` implements it.
//!
//! The tests have another implementation, in memory (`tests/fake-engine`). Both pass `worker/docker/tests/engine/contract`.
//!
//! The worker and its Engines also share [`call_limits`], [`clock`], [`locks`], [`scratch`] and [`namespace_metrics`].

pub mod call_limits;
pub mod clock;
mod container;
mod error;
mod image;
mod kept;
pub mod layers;
pub mod locks;
pub mod namespace_metrics;
mod running;
pub mod scratch;
mod services;
mod shell;

use std::future::Future;
use std::path::PathBuf;
use std::time::Duration;

use longshore_protocol::job::Resources;
use longshore_protocol::output::Offsets;
use longshore_protocol::{EngineId, SnapshotId, WorkerId};
pub use longshore_supervisor::extraction::{Extract, Extracted};
pub use longshore_supervisor::wire::{CacheMount, Secret};
use tokio::io::{AsyncRead, AsyncWrite};

pub use self::clock::BootTime;
pub use self::container::{
    Adopted, Cleaned, CommandLease, CommandSpec, ContainerName, ContainerSpec, Created, Provided, StepFile,
};
pub use self::error::{EngineError, ErrorClass};
pub use self::image::{Committed, Entrypoint, Image, ImageId, SNAPSHOT_CHANGES_MAX, SnapshotChange, SnapshotWatch};
pub use self::kept::{Keeps, Kept};
pub use self::running::{Exit, ExitStatus, OUTPUT_PIECES_MAX, Piece, Running};
pub use self::services::{Probed, ServiceExit, Services};
pub use self::shell::{Shell, Shells};

/// The containers, images and snapshots of one Engine.
///
/// Every method may run at the same time as any other. For one container the order is
/// create → (inject* → start → stop*)+ → commit* → destroy, with a [`clean`](Self::clean) between two commands and
/// commits only while no command runs. After an error, only what a method's text says has changed.
///
/// Where supervisors work ([`ExecMode::Supervised`]), a container runs several commands, and they survive the worker (P16,
/// P17). Elsewhere ([`ExecMode::Direct`]) it runs one command and cannot be adopted. "Supervised" marks what needs them.
pub trait Engine: layers::Layers + Services + Keeps + Shells + Clone + Send + Sync + 'static {
    /// Describes the Engine. The cheapest call, so it also tells whether the Engine answers.
    fn info(&self) -> impl Future<Output = Result<EngineInfo, EngineError>> + Send;

    /// Prepares the Engine for a worker: once, before anything is created. Unpacks the supervisor, and takes over the
    /// network namespaces of the worker's last incarnation. New ones are made in the background.
    fn begin(&self, duty: WorkerSetup) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// How commands run here. A test container finds it out once; until then this waits.
    fn exec_mode(&self) -> impl Future<Output = Result<ExecMode, EngineError>> + Send;

    /// Removes what the Engine kept for the worker. It is the last call of a worker that leaves.
    fn end(&self) -> impl Future<Output = ()> + Send;

    /// P10: marks the Engine for a worker that keeps its id. [`holds`](Self::holds) finds the mark when nothing else of
    /// the worker is here.
    fn mark(&self, worker: &WorkerId) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// P10: whether a mark, a container or a snapshot of this worker is here. So a worker knows its Engine again: an
    /// upgrade may change the Engine's id, but not what it holds.
    fn holds(&self, worker: &WorkerId) -> impl Future<Output = Result<bool, EngineError>> + Send;

    /// Pulls an image unless it is here. Concurrent calls for one reference share one pull, of one tag. An image that
    /// workers [build](Keeps::build_image) is never pulled: [`EngineError::NoImage`].
    fn ensure_image(&self, reference: &str) -> impl Future<Output = Result<Image, EngineError>> + Send;

    /// What an image that is here runs by itself. A snapshot has that of its image.
    fn entrypoint(&self, image: &str) -> impl Future<Output = Result<Entrypoint, EngineError>> + Send;

    /// Creates a container, ready to start a command. After an error there is no container of that name, except with
    /// [`EngineError::Exists`]: then there was one already, so the fence was used twice. An image that has lost a layer is
    /// [`EngineError::NoImage`].
    fn create(&self, spec: &ContainerSpec) -> impl Future<Output = Result<Created, EngineError>> + Send;

    /// Unpacks a tar (uncompressed) in a container in which no command runs, in constant memory. `target` is absolute.
    /// Missing directories are made; they and the files belong to `user` (`None`: the image's). The files stay below the
    /// target, except that links of the container to directories are followed. After an error some files may be there.
    fn inject(
        &self,
        container: &ContainerName,
        user: Option<&str>,
        target: &str,
        tar: impl AsyncRead + Send + Unpin + 'static,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Starts a command, and loses none of its output. Without a supervisor it is the one that the container was
    /// created with. After [`EngineError::Busy`] it may be started again.
    fn start(
        &self,
        container: &ContainerName,
        command: &CommandSpec,
    ) -> impl Future<Output = Result<Running, EngineError>> + Send;

    /// Supervised, P18: extends the [`CommandLease`] of the running command. `Ok` means that the supervisor will be told.
    /// A lease is never shortened, and not extended once TERM was sent.
    fn extend(
        &self,
        container: &ContainerName,
        dead_by: BootTime,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Ends a running command: TERM, then KILL after `grace`. When this returns nothing of it runs any more, and
    /// [`Running::exit`] follows. `Ok` also if nothing ran, or the container does not exist.
    fn stop(&self, container: &ContainerName, grace: Duration) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Writes files of a container to `tar`, in constant memory, after a command has ended and before the container is
    /// cleaned. Without a `workdir`, relative patterns begin in the image's. Only with [`Extracted::Packed`] is the tar
    /// whole. It may be called again, also after adoption.
    fn extract(
        &self,
        container: &ContainerName,
        request: &Extract,
        tar: &mut (impl AsyncWrite + Send + Unpin),
    ) -> impl Future<Output = Result<Extracted, EngineError>> + Send;

    /// Reads one of a command's [`Provided::files`], when [`extract`](Self::extract) may be called. It is empty if the
    /// command has removed it. `None`: it has more than `bytes_max` bytes.
    fn read_file(
        &self,
        container: &ContainerName,
        file: StepFile,
        bytes_max: usize,
    ) -> impl Future<Output = Result<Option<Vec<u8>>, EngineError>> + Send;

    /// Supervised: removes all that a command left behind, except its files (`docs/containers.md`), so that another one
    /// may run in the container. After an error, or [`Cleaned::Unfit`], none may.
    fn clean(&self, container: &ContainerName) -> impl Future<Output = Result<Cleaned, EngineError>> + Send;

    /// Supervised: notes the files of a new or clean container, before anything is injected. Returns whether
    /// [`reset`](Self::reset) can return to them. A command may start in either case. Adoption loses the baseline.
    fn set_baseline(&self, container: &ContainerName) -> impl Future<Output = Result<bool, EngineError>> + Send;

    /// Supervised: [`clean`](Self::clean)s a container and removes the files that were added since its baseline.
    /// [`Cleaned::Ready`]: it has exactly the baseline's files. Otherwise, as after any other change of files, it may only
    /// be destroyed.
    fn reset(&self, container: &ContainerName) -> impl Future<Output = Result<Cleaned, EngineError>> + Send;

    /// Supervised: checks that a container still runs. Only for one that was not used since its reset.
    fn ping(&self, container: &ContainerName) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Supervised: changes the limits of a clean container, if they differ. Every reuse begins with this, so it also
    /// refuses a container that is seen to have lost a layer.
    fn set_limits(
        &self,
        container: &ContainerName,
        resources: &Resources,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Supervised, P10: takes over a container of an earlier incarnation of the worker. `have` is how much of the output
    /// is on the worker's disk; the rest is sent (again). After an error the container is of no use.
    /// [`EngineError::Gone`]: it does not exist, or does not run any more.
    fn adopt(
        &self,
        container: &ContainerName,
        have: Offsets,
    ) -> impl Future<Output = Result<Adopted, EngineError>> + Send;

    /// Commits a container in which no command runs. The snapshot has the CMD, ENTRYPOINT, User, `WorkingDir` and
    /// environment of the container's image, and is flattened before it has too many layers. This tries once; the caller
    /// retries by [`EngineError::class`]. After an error there is no new snapshot; an older one of this name may be
    /// there. Files that no image can hold ([`EngineError::ReservedNames`]), and a disk that is seen to have too little
    /// room ([`EngineError::DiskFull`]), are found before anything is written.
    fn commit(
        &self,
        container: &ContainerName,
        snapshot: &SnapshotId,
    ) -> impl Future<Output = Result<Committed, EngineError>> + Send;

    /// Whether a snapshot is here, even a damaged one.
    fn snapshot_exists(&self, snapshot: &SnapshotId) -> impl Future<Output = Result<bool, EngineError>> + Send;

    /// All snapshots that are here, of every worker, newest first.
    fn snapshots(&self) -> impl Future<Output = Result<Vec<SnapshotId>, EngineError>> + Send;

    /// Lists the snapshots and follows their changes, whoever makes them. A change during this call may be reported
    /// although [`SnapshotWatch::here`] already has it.
    fn watch_snapshots(&self) -> impl Future<Output = Result<SnapshotWatch, EngineError>> + Send;

    /// Removes a snapshot. `Ok` also if it is not here. If a container still uses it, its files go with that container.
    fn remove_snapshot(&self, snapshot: &SnapshotId) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Removes a container with its services and its anonymous volumes, running or not. `Ok` also if it is not here.
    fn destroy(&self, container: &ContainerName) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// All containers that were created for attempts, of every worker; [`ContainerName::owner`] says whose they are.
    /// What [`begin`](Self::begin) keeps for a worker is not among them. One of which only services are left is.
    fn containers(&self) -> impl Future<Output = Result<Vec<ContainerName>, EngineError>> + Send;
}

/// What an Engine must know of the worker that uses it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkerSetup {
    /// Its id is part of the names of all that is made for it.
    pub worker: WorkerId,
    /// A directory of this worker alone, which the Engine sees at the same path. It gets the supervisor's binary, and a
    /// directory with a socket for each container.
    pub dir: PathBuf,
    /// How many network namespaces are kept ready: one for each slot and each parked container.
    pub namespaces: usize,
    /// Whether to do without supervisors even where they work.
    pub direct: bool,
    /// P17: a supervisor that hears nothing of its worker for so long ends its container: 10 min.
    pub orphan: Duration,
}

/// How the commands of an Engine's containers run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExecMode {
    /// A supervisor is the first process of each container, and starts the commands.
    Supervised,
    /// The command is the first process of its container.
    Direct {
        /// Why there is no supervisor, for people.
        because: String,
    },
}

/// What an Engine says about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EngineInfo {
    /// Its own id.
    pub id: EngineId,
    /// For people: `20.10.24`.
    pub version: String,
    /// The version of the API that was agreed on: `1.41`.
    pub api_version: String,
    /// For people: `overlay2`.
    pub storage_driver: String,
    /// The directory of its data. Where the worker sees it, it shows how much disk is free.
    pub data_root: String,
    /// How many processors its containers can use, if it says so.
    pub cpus: Option<u32>,
}
