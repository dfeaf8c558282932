//! The queues of the simulated workers, and the connections that consume from them.
//!
//! RabbitMQ is slow to create two thousand quorum queues, and to give each a consumer. So this is done once, and all
//! fleets of this process use the same worker ids and queues, one fleet after another.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use longshore_protocol::broker::amqp::AmqpBroker;
use longshore_protocol::broker::{Broker as _, Consumer};
use longshore_protocol::topology::{Queue, Topology};
use longshore_protocol::{PoolName, Shard, WorkerId};
use tokio::sync::{Mutex, OnceCell};

use crate::failure::{Failure, Result};
use crate::testbed::{LEASE_SECS, Testbed};

/// The prefix of the queues' names.
pub(crate) const PREFIX: &str = "simulated";

/// How many workers share an [`AmqpBroker`]. Each of its connections costs a thread here. It publishes 32 batches at
/// once, which lets ten workers send events, output and heartbeats without waiting for each other.
pub(super) const PER_CONNECTION: usize = 10;

/// How many connections are set up at once. More would only wait for RabbitMQ's database of queues.
const OPENED_AT_ONCE: usize = 8;

/// The prefetch of a real worker's consumer of control messages.
const CONTROL_PREFETCH: u16 = 16;

/// A real worker with 16 free slots has this many consumers of its own queue, with one job each.
const JOBS_PREFETCH: u16 = 4;

/// All hosts.
pub(crate) struct Hosts {
    pub(super) all: Vec<Host>,
    /// A client for the queues that all workers share.
    broker: AmqpBroker,
}

/// What outlives a worker.
#[derive(Clone)]
pub(super) struct Host {
    pub(super) index: usize,
    pub(super) id: WorkerId,
    pub(super) broker: AmqpBroker,
    pub(super) control: Arc<Mutex<Consumer>>,
    pub(super) jobs: Arc<Mutex<Consumer>>,
}

impl Hosts {
    /// Returns the hosts, with none of an earlier fleet's messages in the shared queues. No fleet may be running.
    pub(crate) async fn prepare(testbed: &Testbed) -> Result<&'static Self> {
        static HOSTS: OnceCell<Hosts> = OnceCell::const_new();

        let hosts = HOSTS.get_or_try_init(|| Self::connect(&testbed.amqp, testbed.workers())).await?;
        for queue in shared_queues() {
            hosts.broker.delete(&queue).await?;
        }
        hosts.broker.declare(&shared_queues()).await?;
        Ok(hosts)
    }

    /// How many messages wait in the queues that all workers share, not counting those that were delivered.
    pub(crate) async fn messages_waiting(&self) -> Result<f64> {
        let mut messages = 0.0;
        for queue in shared_queues() {
            messages += f64::from(self.broker.message_count(&queue).await?);
        }
        Ok(messages)
    }

    async fn connect(amqp: &str, count: usize) -> Result<Self> {
        let began = Instant::now();
        let group = async |first: usize| {
            let broker = AmqpBroker::new(amqp, "simulated workers")?;
            let mut hosts = Vec::new();
            for index in first..count.min(first + PER_CONNECTION) {
                hosts.push(Host::connect(&broker, index).await?);
            }
            Ok::<_, Failure>(hosts)
        };
        let firsts = stream::iter((0..count).step_by(PER_CONNECTION));
        let all = firsts.map(group).buffered(OPENED_AT_ONCE).try_concat().await?;
        eprintln!("  created the queues of {count} workers in {:.0?}", began.elapsed());
        Ok(Self { all, broker: AmqpBroker::new(amqp, "longshore bench")? })
    }
}

impl Host {
    async fn connect(broker: &AmqpBroker, index: usize) -> Result<Self> {
        let id: WorkerId = format!("simulated-{index:04}").parse()?;
        let control = broker.consume(&topology().control(&id), CONTROL_PREFETCH).await?;
        let jobs = broker.consume(&topology().worker_jobs(Shard(0), &id), JOBS_PREFETCH).await?;
        let [control, jobs] = [control, jobs].map(|consumer| Arc::new(Mutex::new(consumer)));
        Ok(Self { index, id, broker: broker.clone(), control, jobs })
    }
}

pub(super) fn topology() -> Topology {
    Topology::new(PREFIX, Duration::from_secs(LEASE_SECS.into()))
}

pub(super) fn pool_queues() -> [Queue; 2] {
    let pool = PoolName::default();
    [topology().pool_jobs(Shard(0), &pool), topology().pool2_jobs(Shard(0), &pool)]
}

fn shared_queues() -> Vec<Queue> {
    topology().of_coordinator(Shard(0)).into_iter().chain(pool_queues()).collect()
}
