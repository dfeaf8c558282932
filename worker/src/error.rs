//! Why a worker cannot start, or must stop.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use longshore_engine::{EngineError, Unenforced};
use longshore_protocol::EngineId;
use longshore_protocol::broker::BrokerError;
use longshore_protocol::observed::LimitHit;

/// Why a worker cannot start, or must stop. Retrying does not help. Each error message tells the operator what to do.
#[derive(Debug, thiserror::Error)]
pub enum WorkerError {
    /// The worker was configured with zero slots, so it could never run a step.
    #[error("a worker needs at least one slot")]
    NoSlots,
    /// The registry's address is wrong.
    #[error("the registry's address: {reason}")]
    Registry {
        /// What is wrong, with a hint.
        reason: String,
    },
    /// Another process uses the state directory.
    #[error(
        "{} is in use by another worker: stop that one, or give this one a state directory of its own",
        dir.display()
    )]
    Locked {
        /// The state directory.
        dir: PathBuf,
    },
    /// The state directory cannot be read or written.
    #[error("cannot use {}: {source}", path.display())]
    State {
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// A file in the state directory has unknown contents.
    #[error(
        "{} cannot be read ({reason}): give this worker another state directory, or move the file away",
        path.display()
    )]
    BadState {
        /// The file.
        path: PathBuf,
        /// Why the file cannot be read.
        reason: String,
    },
    /// P10: a worker's id is bound to one Engine, but a different Engine is responding.
    #[error(
        "{} belongs to the Engine {bound}, but {found} answers, which has nothing of this worker's: point the \
         worker at that Engine again, or give it another state directory",
        dir.display()
    )]
    OtherEngine {
        /// The state directory.
        dir: PathBuf,
        /// The Engine that the worker's id is bound to.
        bound: EngineId,
        /// The Engine that is responding.
        found: EngineId,
    },
    /// The operator has set a limit that the Engine cannot enforce.
    #[error("{flag} has `{limit}`, and {cause}: {}; or remove the limit", cause.hint())]
    UnenforcedLimit {
        /// The flag that sets the limit.
        flag: &'static str,
        /// The limit and its value.
        limit: LimitHit,
        /// Why the limit would have no effect.
        cause: Unenforced,
    },
    /// The Engine can no longer enforce a limit that it could enforce when the worker started.
    #[error("since this worker started, {cause}: {}; or restart the worker to refuse that limit", cause.hint())]
    LostLimit {
        /// Why the limit would have no effect.
        cause: Unenforced,
    },
    /// The Engine failed while the worker was starting.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The broker refuses the worker's queues.
    #[error(transparent)]
    Broker(#[from] BrokerError),
    /// The coordinator rejected this worker process (P10).
    #[error("the coordinator refused this worker: {reason}")]
    Refused {
        /// The coordinator's message, with a hint.
        reason: String,
    },
    /// The HTTP server for metrics and health checks cannot listen on its address.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The underlying error.
        source: io::Error,
    },
    /// The HTTP client for blobs cannot be built.
    #[error("cannot fetch blobs: {reason}")]
    Blobs {
        /// The HTTP client's error message.
        reason: String,
    },
}
