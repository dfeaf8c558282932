//! Effects: the messages that the core asks the driver to publish. They are delivered at least once and are idempotent
//! (P3).

use longshore_protocol::control::Control;
use longshore_protocol::event::AttemptId;
use longshore_protocol::job::{Job, StepSpec};
use longshore_protocol::secret::PublicKey;
use longshore_protocol::{Incarnation, PoolName, StepName, WorkerId};
use serde::{Deserialize, Serialize};

use super::Millis;

/// The queue that a job is put on.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(tag = "kind", content = "name", rename_all = "snake_case")]
pub enum JobQueue {
    /// The queue for any free worker of a pool.
    Pool(PoolName),
    /// The queue for the workers of a pool that support the pipeline keys added after 0.1.0 (P28).
    Pool2(PoolName),
    /// The queue for one worker, because its Engine has what the step needs.
    Worker(WorkerId),
}

impl JobQueue {
    /// Whether several workers read the queue.
    pub fn is_of_pool(&self) -> bool {
        matches!(self, Self::Pool(_) | Self::Pool2(_))
    }
}

/// A request to send a step's secrets to the worker that owns its attempt (P29). The driver encrypts and sends the
/// secrets, so the core never sees their values.
#[derive(Clone, Debug, PartialEq)]
pub struct SecretsWanted {
    /// The worker that owns the attempt.
    pub worker: WorkerId,
    /// The worker process (incarnation) that has the private key.
    pub incarnation: Incarnation,
    /// The public key with which the secrets are encrypted.
    pub key: PublicKey,
    /// The attempt.
    pub claim: AttemptId,
    /// The tenant that owns the secrets.
    pub tenant: String,
    /// When the worker accepted the attempt.
    pub accepted_at: Millis,
    /// The name of the attempt's step.
    pub step: StepName,
    /// The step as its job has it, with the names of its secrets.
    pub spec: Box<StepSpec>,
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
    /// Send a worker a command. The driver adds the leader's epoch (P22).
    Tell {
        /// The receiver.
        worker: WorkerId,
        /// The worker's incarnation that the command is for.
        incarnation: Incarnation,
        /// The command.
        control: Control,
    },
}
