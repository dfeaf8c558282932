//! What a worker needs of a container Engine: the trait [`Engine`]. `worker/docker` implements it.
//!
//! The tests have another implementation, in memory (`tests/fake-engine`). Both pass
//! `worker/docker/tests/engine/contract`.
//!
//! The worker and its Engines also share [`call_limits`], [`clock`], [`locks`], [`scratch`] and [`namespace_metrics`].

pub mod call_limits;
pub mod clock;
mod commands;
mod connections;
mod container;
mod device;
mod error;
mod host;
mod host_caches;
mod image;
mod images;
pub mod layers;
pub mod locks;
pub mod namespace_metrics;
mod reuse;
mod running;
mod sandboxes;
pub mod scratch;
mod services;
mod shell;
mod snapshots;
mod unenforced;

pub use longshore_supervisor::extraction::{Extract, Extracted};
pub use longshore_supervisor::wire::{CacheMount, Hit, PROXY_PORT, Secret};

pub use self::clock::BootTime;
pub use self::commands::Commands;
pub use self::connections::{Connections, Inward, Routed};
pub use self::container::{
    Adopted, CommandLease, CommandSpec, ContainerName, ContainerSpec, Containers, Created, Provided, StepFile,
};
pub use self::device::{DeviceKind, parse_devices};
pub use self::error::{EngineError, ErrorClass};
pub use self::host::{EngineInfo, ExecMode, Host, WorkerSetup};
pub use self::host_caches::{HostCache, HostCaches};
pub use self::image::{
    Committed, Entrypoint, Image, ImageId, SNAPSHOT_CHANGES_MAX, SnapshotChange, SnapshotForm, SnapshotWatch,
    SnapshotWay,
};
pub use self::images::Images;
pub use self::layers::Layers;
pub use self::reuse::{Cleaned, Reset, Reuse};
pub use self::running::{Exit, ExitStatus, OUTPUT_PIECES_MAX, Piece, Running};
pub use self::sandboxes::{Calls, Sandboxes, read_frame};
pub use self::services::{Probed, ServiceExit, Services};
pub use self::shell::{Shell, Shells};
pub use self::snapshots::Snapshots;
pub use self::unenforced::Unenforced;

/// The complete interface to a container Engine. It combines the following traits:
///
/// | part | for |
/// |---|---|
/// | [`Host`] | the worker's process |
/// | [`Containers`], [`Reuse`], [`Snapshots`] | workspaces |
/// | [`Commands`], [`Images`], [`Services`] | steps |
/// | [`Sandboxes`] | steps and debug sessions that take calls |
/// | [`Layers`] | transfers |
/// | [`HostCaches`] | the cleanup of the disk |
/// | [`Shells`] | debug sessions; their shells only without supervisors |
///
/// Every method may run at the same time as any other. For one container the order is create → (inject* → start →
/// stop*)+ → seal → destroy, with a [`clean`](Reuse::clean) between two commands and commits only while no command
/// runs. After an error, nothing has changed except what the method's documentation says.
///
/// Where supervisors work ([`ExecMode::Supervised`]), a container runs several commands, and they survive the worker
/// (P16, P17). Elsewhere ([`ExecMode::Direct`]) it runs one command and cannot be adopted. The documentation of a
/// method says if it needs a supervisor.
pub trait Engine:
    Host
    + Containers
    + Commands
    + Reuse
    + Images
    + Snapshots
    + Layers
    + HostCaches
    + Services
    + Shells
    + Sandboxes
    + Clone
    + Send
    + Sync
    + 'static
{
}

/// The traits that make up an [`Engine`]. Import them to call methods on a concrete Engine type.
pub mod prelude {
    pub use crate::{
        Commands as _, Containers as _, Host as _, HostCaches as _, Images as _, Layers as _, Reuse as _,
        Sandboxes as _, Services as _, Shells as _, Snapshots as _,
    };
}
