//! What is to be published: at least once, and harmless if it happens twice (P3).

use longshore_protocol::control::Control;
use longshore_protocol::event::AttemptId;
use longshore_protocol::job::Job;
use longshore_protocol::secret::PublicKey;
use longshore_protocol::{Incarnation, PoolName, WorkerId};
use serde::{Deserialize, Serialize};

/// The queue that a job is put on.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(tag = "kind", content = "name", rename_all = "snake_case")]
pub enum JobQueue {
    /// For any free worker of a pool.
    Pool(PoolName),
    /// For those of them that know all keys of today's pipelines (P28).
    Pool2(PoolName),
    /// For one worker, because its Engine has what the step needs.
    Worker(WorkerId),
}

impl JobQueue {
    /// Whether several workers read it.
    pub fn is_of_pool(&self) -> bool {
        matches!(self, Self::Pool(_) | Self::Pool2(_))
    }
}

/// The owner of an attempt may have its step's secrets (P29). The driver seals and sends them: the core never sees one.
#[derive(Clone, Debug, PartialEq)]
pub struct SecretsWanted {
    /// The owner.
    pub worker: WorkerId,
    /// The start of it that has the key.
    pub incarnation: Incarnation,
    /// What they are sealed to.
    pub key: PublicKey,
    /// The attempt.
    pub claim: AttemptId,
    /// Whose secrets.
    pub tenant: String,
    /// Which ones.
    pub names: Vec<String>,
}

/// A message to publish. It stays in the outbox from the transaction that decided it until the broker confirms it.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Put a job on a queue.
    Dispatch {
        /// The queue.
        queue: JobQueue,
        /// The job.
        job: Box<Job>,
    },
    /// Send a worker a command. The driver adds its epoch (P22).
    Tell {
        /// The receiver.
        worker: WorkerId,
        /// The start of it that the command is for.
        incarnation: Incarnation,
        /// The command.
        control: Control,
    },
}
