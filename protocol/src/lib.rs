//! The messages between the coordinator and its workers, and the broker that carries them.
//!
//! | message | from | to | when |
//! |---|---|---|---|
//! | [`Job`](job::Job) | coordinator | one worker of a pool, or a certain worker | it dispatches an attempt of a step |
//! | [`EventMessage`](event::EventMessage) | worker | coordinator | it accepts, starts or finishes an attempt |
//! | [`OutputMessage`](output::OutputMessage) | worker | coordinator | the step's command prints |
//! | [`Heartbeat`](heartbeat::Heartbeat) | worker | coordinator | every few seconds: its current state |
//! | [`ControlMessage`](control::ControlMessage) | coordinator | worker | the worker's state should change |
//!
//! The modules form layers. Each layer imports only the layers that are listed before it:
//!
//! 1. [`ids`], [`hashes`], [`snapshot`]: the names of runs, attempts, workers, images and snapshots. [`outcome`]: how
//!    an attempt ended. [`features`]: what a step has in addition to its command. [`secret`]: how secrets are sealed.
//!    [`dockerfile`]: the images that a build starts from. [`capabilities`]: what a worker can do. [`pull`]: when
//!    images are pulled.
//! 2. The messages: [`job`], [`output`], [`event`], [`heartbeat`], [`control`], [`transfer`]. This layer also has
//!    [`cache`], the keys of cached snapshots; [`fit`], whether a step can reuse a container; and [`lease`], how much
//!    of a lease an exclusive step may use (P18). [`debug`] is what a debug session sends over HTTP. [`sources`]
//!    compares manifests. [`inventory`] keeps long lists out of heartbeats.
//! 3. [`wire`]: messages as versioned JSON (P1). [`topology`]: the queues.
//! 4. [`broker`]: the trait that moves messages, over RabbitMQ or in memory.
//!
//! Coordinator and worker also share [`process`], their access to tasks, time and random numbers; [`metric`], the table
//! of their metrics; [`http`], which builds their HTTP clients; [`encoding`], how they read text files;
//! [`files`], for files that may be missing; [`backoff`], the pauses between retries; and their [`version`].
//!
//! The rules `P1` … `P39` are numbered in `docs/internals/protocol.md`, the promises 1 to 8 in `docs/internals/architecture.md`.

pub mod backoff;
pub mod broker;
pub mod bucket;
pub mod cache;
pub mod capabilities;
pub mod capacity;
pub mod control;
pub mod debug;
pub mod dockerfile;
pub mod encoding;
pub mod event;
pub mod features;
pub mod files;
pub mod fit;
pub mod hashes;
pub mod heartbeat;
pub mod http;
pub mod ids;
pub mod inventory;
pub mod job;
pub mod lease;
pub mod link;
pub mod metric;
pub mod observed;
pub mod outcome;
pub mod output;
pub mod pass;
pub mod policy;
pub mod process;
pub mod pull;
mod resources;
pub mod reuse;
pub mod runners;
pub mod secret;
pub mod serialize;
pub mod snapshot;
pub mod sources;
pub mod tls;
pub mod topology;
pub mod transfer;
pub mod version;
pub mod wire;

pub use hashes::{Blob, BlobHash, ImageHash};
pub use ids::{
    Attempt, DatasetName, EngineId, Epoch, ExecutionId, Fence, Incarnation, PoolName, RunId, Shard, StepName, WorkerId,
};
pub use outcome::{InfraCause, InfraStage, Outcome};
pub use snapshot::SnapshotId;

/// The tenant for requests that use the coordinator's `--token`. If the coordinator has no tokens, all runs belong to
/// this tenant.
pub const DEFAULT_TENANT: &str = "default";
