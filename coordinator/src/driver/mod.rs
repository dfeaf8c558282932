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

mod comparisons;
mod deliveries;
mod error;
pub(crate) mod feed;
mod inputs;
mod job_queues;
mod lease_clock;
mod log_copies;
mod open_rows;
mod open_steps;
mod outbox;
mod pool_gauges;
mod recover;
pub(crate) mod request;
mod row_reader;
mod tasks;
mod term;
mod usage;
mod wall_clock;
mod webhook_sender;
mod writer;

use std::sync::Arc;
use std::time::Duration;

pub(crate) use error::TermError;
use feed::Feed;
use longshore_core::CoreConfig;
use longshore_core::view::WorkerView;
use longshore_protocol::Shard;
use longshore_protocol::broker::Broker;
use longshore_protocol::process::watch;
use longshore_protocol::topology::Topology;
pub(crate) use term::lead;

use crate::blobs::Blobs;
use crate::history::History;
use crate::logs::chunks::ChunkFiles;
use crate::secrets::SecretSource;
use crate::store::Store;

/// Today there is one shard, with one leader.
const SHARD: Shard = Shard(0);

/// What the parts of the driver share. It outlives a term.
#[derive(Clone)]
pub(crate) struct Shared {
    pub(crate) broker: Arc<dyn Broker>,
    pub(crate) topology: Topology,
    pub(crate) store: Arc<dyn Store>,
    pub(crate) blobs: Blobs,
    pub(crate) chunks: ChunkFiles,
    pub(crate) history: Option<History>,
    pub(crate) secrets: Arc<SecretSource>,
    pub(crate) feed: Arc<Feed>,
    pub(crate) core: CoreConfig,
    pub(crate) tick: Duration,
    pub(crate) lease: Duration,
    pub(crate) deliver_webhooks: bool,
    pub(crate) strict_workers: bool,
    /// While the disk is full, a new term leaves the messages of workers in the broker.
    pub(crate) paused: watch::Receiver<bool>,
    pub(crate) workers: watch::Sender<Vec<WorkerView>>,
}
