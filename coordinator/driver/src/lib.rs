//! The one writer of the fleet's state, and the tasks around it.
//!
//! Everything that happens goes the same way: a batch of inputs → core → one transaction → effects → acks.
//!
//! 1. [`term`] leads for one term (P21): [`recover`] reads what the last term left, [`tasks`] starts the tasks;
//! 2. [`inputs`] collects a batch: API [`request`]s, worker [`deliveries`], results of the tasks;
//! 3. [`writer`] passes each input to the core, saves what follows in one transaction, then publishes and acks;
//! 4. around it, [`outbox`] publishes messages (P3), [`lease_clock`] sends ticks (P8), [`job_queues`] looks for lost
//!    jobs (P6), [`log_copies`] reads logs for followers (P26), [`row_reader`] reads rows (P32),
//!    [`webhook_sender`] posts events, and [`feed`] wakes the streams of the API.

pub mod clock_jumps;
mod comparisons;
mod deliveries;
mod error;
pub mod feed;
pub mod full_disk;
mod inputs;
mod job_queues;
pub mod leadership;
mod lease_clock;
mod log_copies;
pub mod metrics;
mod open_rows;
mod open_steps;
mod outbox;
mod pool_gauges;
mod recover;
pub mod request;
pub mod retention;
mod row_reader;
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
pub use self::term::lead;

/// Today there is one shard, with one leader.
const SHARD: Shard = Shard(0);

/// What the parts of the driver share. It outlives a term.
#[derive(Clone)]
pub struct Shared {
    pub broker: Arc<dyn Broker>,
    pub topology: Topology,
    pub store: Arc<dyn Store>,
    pub blobs: Blobs,
    pub chunks: ChunkFiles,
    pub history: Option<History>,
    pub secrets: Arc<SecretSource>,
    pub feed: Arc<Feed>,
    pub core: CoreConfig,
    pub tick: Duration,
    pub lease: Duration,
    pub deliver_webhooks: bool,
    pub strict_workers: bool,
    /// While the disk is full, a new term leaves the messages of workers in the broker.
    pub paused: watch::Receiver<bool>,
    pub workers: watch::Sender<Vec<WorkerView>>,
}
