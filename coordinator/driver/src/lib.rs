//! The driver connects the core to the store and the broker. It consists of the *writer*, the only task that changes
//! the fleet's state, and the writer's background tasks.
//!
//! Every input takes the same path: a batch of inputs → core → one transaction → effects → acknowledgements.
//!
//! 1. [`term`] leads for one term (P21): [`recover`] loads the stored state, [`tasks`] starts the tasks;
//! 2. [`inputs`] collects a batch: API [`request`]s, worker [`deliveries`], results of the tasks;
//! 3. [`writer`] passes each input to the core, saves the results in one transaction, then publishes and acks;
//! 4. meanwhile, [`outbox`] publishes messages (P3), [`lease_clock`] sends ticks (P8), [`job_queues`] looks for lost
//!    jobs (P6), [`log_copies`] reads logs for followers (P26), [`row_reader`] reads rows (P32),
//!    [`webhook_sender`] posts events, [`samples`] measures the broker's queues and the store's readers, [`feed`] wakes
//!    the streams of the API, and [`followers`] knows which logs they follow.
//!
//! The crates above use [`leadership`] to run tasks while this coordinator leads, and [`queue`] to process queues of
//! documents.

pub mod clock_jumps;
mod comparisons;
mod deliveries;
mod error;
pub mod feed;
pub mod followers;
pub mod full_disk;
mod inputs;
mod job_queues;
mod leader_lease;
pub mod leadership;
mod lease_clock;
mod log_copies;
pub mod metrics;
mod open_rows;
mod open_steps;
mod outbox;
mod pool_gauges;
pub mod queue;
mod recover;
pub mod request;
pub mod retention;
mod row_reader;
mod samples;
pub mod step_feed;
mod tasks;
mod term;
mod usage;
mod wall_clock;
mod webhook_sender;
mod writer;

use std::sync::Arc;
use std::time::Duration;

use longshore_core::CoreConfig;
use longshore_core::view::WorkerView;
use longshore_documents::secrets::SecretSource;
use longshore_protocol::Shard;
use longshore_protocol::broker::Broker;
use longshore_protocol::process::watch;
use longshore_protocol::topology::Topology;
use longshore_storage::blobs::Blobs;
use longshore_storage::history::History;
use longshore_storage::logs::chunks::ChunkFiles;
use longshore_storage::store::Store;

pub use self::error::TermError;
use self::feed::Feed;
pub use self::leader_lease::LeaderLease;
pub use self::term::lead;

/// There is only one shard, with one leader.
const SHARD: Shard = Shard(0);

/// The resources and settings that all parts of the driver share. They are kept when this coordinator loses or regains
/// leadership.
#[derive(Clone)]
pub struct Shared {
    /// The message broker between the coordinator and the workers.
    pub broker: Arc<dyn Broker>,
    /// The names of the broker's exchanges and queues.
    pub topology: Topology,
    /// The database.
    pub store: Arc<dyn Store>,
    /// The content-addressed storage for sources and outputs.
    pub blobs: Blobs,
    /// The files that hold the logs of steps.
    pub chunks: ChunkFiles,
    /// The run history that this coordinator shares with other processes on its machine, if any.
    pub history: Option<History>,
    /// The source of the secrets that steps request.
    pub secrets: Arc<SecretSource>,
    /// Wakes readers after each transaction.
    pub feed: Arc<Feed>,
    /// Valid while no other coordinator can have become the leader.
    pub leader_lease: LeaderLease,
    /// The settings of the pure core.
    pub core: CoreConfig,
    /// How often the lease clock ticks (P8).
    pub tick: Duration,
    /// How long a worker's lease lasts without a heartbeat.
    pub lease: Duration,
    /// The address of the web UI, for the links in messages. It is also the issuer of ID tokens.
    pub url: String,
    /// Whether webhook deliveries are sent. If not, they stay in their queues.
    pub deliver_webhooks: bool,
    /// Whether only workers with a pass get secrets and blobs, and only for their own attempts (P33). A pass records
    /// that the worker has presented a valid token with its public key.
    pub strict_workers: bool,
    /// `true` while the disk is full. If this coordinator becomes the leader during that time, it leaves the workers'
    /// messages unread in the broker.
    pub paused: watch::Receiver<bool>,
    /// Publishes the current list of workers.
    pub workers: watch::Sender<Vec<WorkerView>>,
}
