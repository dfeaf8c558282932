//! The queues of a fleet: names, kinds and bindings. Every process declares the queues that it uses, all in the same
//! way.

use std::time::Duration;

use crate::ids::{PoolName, Shard, WorkerId};

/// How often a job may be returned to its queue before the broker dead-letters it. RabbitMQ 3.10 counts every return,
/// also after a lost connection.
pub const JOB_DELIVERY_LIMIT: u32 = 100;

/// The queues of one fleet. Several fleets can share a broker with different prefixes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topology {
    prefix: String,
    /// The workers' lease, which is also the TTL of heartbeats.
    lease: Duration,
}

/// The kind of a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueueKind {
    /// A durable quorum queue.
    Quorum {
        /// How often one message may be returned before it is dead-lettered. `None`: no limit.
        delivery_limit: Option<u32>,
    },
    /// A queue whose messages expire and are then dropped. It may be a classic queue.
    Expiring {
        /// The lifetime of a message.
        ttl: Duration,
    },
}

/// One queue with its exchange and binding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Queue {
    /// The queue's name.
    pub name: String,
    /// The queue's kind.
    pub kind: QueueKind,
    /// The direct exchange that the queue is bound to.
    pub exchange: String,
    /// The key of the binding. It contains the shard.
    pub routing_key: String,
    /// The queue that receives messages which were returned too often.
    pub dead_letters: Option<String>,
}

/// The destination of a message.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Address {
    /// A direct exchange.
    pub exchange: String,
    /// The key of a queue's binding.
    pub routing_key: String,
}

impl Queue {
    /// The destination of messages for this queue.
    pub fn address(&self) -> Address {
        Address { exchange: self.exchange.clone(), routing_key: self.routing_key.clone() }
    }
}

impl Topology {
    /// The queues of the fleet with this prefix. `lease` must be the same as the coordinator's lease.
    pub fn new(prefix: impl Into<String>, lease: Duration) -> Self {
        Self { prefix: prefix.into(), lease }
    }

    /// Jobs that any worker of a pool may run.
    pub fn pool_jobs(&self, shard: Shard, pool: &PoolName) -> Queue {
        let kind = QueueKind::Quorum { delivery_limit: Some(JOB_DELIVERY_LIMIT) };
        self.queue("jobs", format!("{shard}.pool.{pool}"), kind)
    }

    /// A pool's second job queue, for jobs that need the
    /// [capabilities of version 0.2.0](crate::capabilities::Capabilities::of_second_queue). Version 0.1.0 workers do
    /// not read this queue, so they never get such jobs (P28).
    pub fn pool2_jobs(&self, shard: Shard, pool: &PoolName) -> Queue {
        let kind = QueueKind::Quorum { delivery_limit: Some(JOB_DELIVERY_LIMIT) };
        self.queue("jobs", format!("{shard}.pool2.{pool}"), kind)
    }

    /// One worker's own job queue. It is for jobs that must run on that worker's host, or that need capabilities which
    /// other workers of the pool may lack.
    pub fn worker_jobs(&self, shard: Shard, worker: &WorkerId) -> Queue {
        let kind = QueueKind::Quorum { delivery_limit: Some(JOB_DELIVERY_LIMIT) };
        self.queue("jobs", format!("{shard}.worker.{worker}"), kind)
    }

    /// Events of all workers. The queue has no delivery limit, because restarts must never dead-letter a result.
    pub fn events(&self, shard: Shard) -> Queue {
        self.queue("events", shard.to_string(), QueueKind::Quorum { delivery_limit: None })
    }

    /// Heartbeats of all workers, and the coordinator's ticks.
    pub fn heartbeats(&self, shard: Shard) -> Queue {
        self.queue("heartbeats", shard.to_string(), QueueKind::Expiring { ttl: self.lease })
    }

    /// Output of all attempts. The queue has no delivery limit.
    pub fn output(&self, shard: Shard) -> Queue {
        self.queue("output", shard.to_string(), QueueKind::Quorum { delivery_limit: None })
    }

    /// Control messages to one worker.
    pub fn control(&self, worker: &WorkerId) -> Queue {
        self.queue("control", worker.to_string(), QueueKind::Quorum { delivery_limit: None })
    }

    /// Messages that could not be read or were returned too often.
    pub fn dead_letters(&self) -> Queue {
        self.queue("dead", "letters".to_owned(), QueueKind::Quorum { delivery_limit: None })
    }

    /// The purpose of the queue with this name, one of [`PURPOSES`](Self::PURPOSES). Metrics are labelled with the
    /// purpose instead of the queue name, because the number of names grows with the number of workers.
    pub fn purpose(&self, queue: &str) -> &'static str {
        let rest = queue.strip_prefix(&self.prefix).and_then(|rest| rest.strip_prefix('.')).unwrap_or_default();
        let word = rest.split('.').next().unwrap_or_default();
        Self::PURPOSES.into_iter().find(|purpose| *purpose == word).unwrap_or("other")
    }

    /// Every word that [`purpose`](Self::purpose) returns.
    pub const PURPOSES: [&'static str; 7] = ["jobs", "events", "heartbeats", "output", "control", "dead", "other"];

    /// The queues that the coordinator of a shard uses.
    pub fn of_coordinator(&self, shard: Shard) -> Vec<Queue> {
        vec![self.dead_letters(), self.events(shard), self.heartbeats(shard), self.output(shard)]
    }

    /// The queues that a worker uses: those that it consumes and those that it publishes to, so that it may start
    /// before the coordinator.
    pub fn of_worker(&self, worker: &WorkerId, pool: &PoolName) -> Vec<Queue> {
        let mut queues = vec![self.dead_letters(), self.control(worker)];
        for shard in (0..Shard::COUNT).map(Shard) {
            queues.extend([self.events(shard), self.heartbeats(shard), self.output(shard)]);
            queues.extend([self.pool_jobs(shard, pool), self.pool2_jobs(shard, pool), self.worker_jobs(shard, worker)]);
        }
        queues
    }

    fn queue(&self, what: &str, routing_key: String, kind: QueueKind) -> Queue {
        let exchange = format!("{}.{what}", self.prefix);
        // Only queues with a delivery limit get a dead-letter queue. The heartbeat queue needs none, because an expired
        // heartbeat is useless (P8).
        let limited = matches!(kind, QueueKind::Quorum { delivery_limit: Some(_) });
        let dead_letters = limited.then(|| format!("{}.dead.letters", self.prefix));
        Queue { name: format!("{exchange}.{routing_key}"), kind, exchange, routing_key, dead_letters }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_never_dead_lettered_and_jobs_are_limited() {
        let topology = Topology::new("longshore", Duration::from_secs(30));
        let shard = Shard(0);
        for queue in [topology.events(shard), topology.output(shard)] {
            assert_eq!(queue.kind, QueueKind::Quorum { delivery_limit: None });
            assert_eq!(queue.dead_letters, None);
        }
        let jobs = topology.pool_jobs(shard, &PoolName::default());
        assert_eq!(jobs.name, "longshore.jobs.0.pool.default");
        assert_eq!(jobs.dead_letters.as_deref(), Some("longshore.dead.letters"));
        assert_eq!(topology.heartbeats(shard).dead_letters, None);
    }

    #[test]
    fn every_queue_has_a_purpose() {
        let topology = Topology::new("a.fleet", Duration::from_secs(30));
        let worker = "jobs".parse().unwrap();
        let queues = topology.of_worker(&worker, &PoolName::default());
        let purposes: Vec<&str> = queues.iter().map(|queue| topology.purpose(&queue.name)).collect();
        assert_eq!(purposes, ["dead", "control", "events", "heartbeats", "output", "jobs", "jobs", "jobs"]);
        assert_eq!(topology.purpose("another.fleet.jobs.0"), "other");
    }
}
