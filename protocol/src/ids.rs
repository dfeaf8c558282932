//! The names of runs, executions, attempts, workers and shards.
//!
//! An [`ExecutionId`] and an [`Attempt`] identify one try of one command. Adding the run gives an [`AttemptId`]. Adding
//! the worker that owns the attempt gives a [`Fence`].

use std::str::FromStr;

use derive_more::{Display, From, Into};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use uuid::Uuid;

/// Implements the methods that all string newtypes share. The types wrap a `SmolStr`, which stores up to 23 bytes
/// inline and shares longer strings between clones. That matters because the coordinator copies and compares millions
/// of these strings, and each heap access costs a cache miss.
macro_rules! text {
    ($name:ident) => {
        impl $name {
            /// The text.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }
    };
}

/// Defines a newtype for any text.
macro_rules! text_type {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
        #[derive(Display, From)]
        #[serde(transparent)]
        #[from(&str, String)]
        pub struct $name(#[schemars(with = "String")] SmolStr);

        text!($name);
    };
}

/// Defines a newtype for a name with a restricted character set, because the name becomes part of queue names,
/// container names and paths.
macro_rules! name_type {
    ($(#[$doc:meta])* $name:ident, $what:literal, $max:literal) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
        #[derive(Display, Into)]
        #[serde(try_from = "SmolStr", into = "SmolStr")]
        #[schemars(with = "String")]
        pub struct $name(SmolStr);

        text!($name);

        impl $name {
            /// The maximum length in characters.
            pub const LEN_MAX: usize = $max;
        }

        impl TryFrom<SmolStr> for $name {
            type Error = InvalidName;

            fn try_from(text: SmolStr) -> Result<Self, InvalidName> {
                let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
                let fits = !text.is_empty() && text.len() <= Self::LEN_MAX;
                if fits && text.chars().all(allowed) && !text.starts_with('-') {
                    Ok(Self(text))
                } else {
                    Err(InvalidName { what: $what, text: text.into(), len_max: Self::LEN_MAX })
                }
            }
        }

        impl FromStr for $name {
            type Err = InvalidName;

            fn from_str(text: &str) -> Result<Self, InvalidName> {
                Self::try_from(SmolStr::from(text))
            }
        }
    };
}

/// A name that cannot be part of a queue name, a container name or a path.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a {what}: use 1 to {len_max} letters, digits, '-' and '_', not starting with '-'")]
pub struct InvalidName {
    /// Which kind of name was expected.
    pub what: &'static str,
    /// The invalid text.
    pub text: String,
    /// The maximum length in characters.
    pub len_max: usize,
}

/// Implements ordering for a UUID-based id by comparing it as a number. The order is the same as the UUID's, but it
/// avoids calling `memcmp`. Speed matters because these ids are the keys of most of the coordinator's maps.
macro_rules! ordered_as_number {
    ($id:ty) => {
        impl Ord for $id {
            #[inline]
            fn cmp(&self, other: &Self) -> std::cmp::Ordering {
                // `Uuid::as_u128` would be a call, because it is not marked for inlining.
                u128::from_be_bytes(*self.0.as_bytes()).cmp(&u128::from_be_bytes(*other.0.as_bytes()))
            }
        }

        impl PartialOrd for $id {
            #[inline]
            fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
                Some(self.cmp(other))
            }
        }
    };
}

/// The id of one submitted pipeline. The client chooses the id (UUID v7) and sends the same one when it retries the
/// request, so that submitting is idempotent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema, Display)]
#[serde(transparent)]
pub struct RunId(pub Uuid);

ordered_as_number!(RunId);

impl RunId {
    /// The last eight digits, which people see and type. The first digits are a time, and so are alike in many runs.
    pub fn short(self) -> String {
        format!("{:08x}", self.0.as_u128() & u128::from(u32::MAX))
    }

    /// A new id, ordered by time.
    pub fn new() -> Self {
        Self(crate::process::ordered_id())
    }
}

impl Default for RunId {
    fn default() -> Self {
        Self::new()
    }
}

impl FromStr for RunId {
    type Err = uuid::Error;

    fn from_str(text: &str) -> Result<Self, uuid::Error> {
        text.parse().map(Self)
    }
}

/// The id of an execution: one step's command, run on one parent's files. Attempts, output and snapshots belong to an
/// execution.
///
/// Each step of each run has its own execution, even a step that shares the result of an identical step (P26).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema, Display)]
#[serde(transparent)]
pub struct ExecutionId(pub Uuid);

ordered_as_number!(ExecutionId);

impl ExecutionId {
    /// The execution of a step. Derived, not random, so that every replay of the journal gives the same id.
    pub fn of_step(run: RunId, step: &StepName) -> Self {
        let mut hasher = blake3::Hasher::new();
        hasher.update(b"longshore execution 1");
        hasher.update(run.0.as_bytes());
        hasher.update(step.as_str().as_bytes());
        let mut bytes = [0; 16];
        bytes.copy_from_slice(&hasher.finalize().as_bytes()[..16]);
        Self(uuid::Builder::from_custom_bytes(bytes).into_uuid())
    }

    /// Derives the id for the `n`-th rerun (from 1) of `original`, which rebuilds its lost files (P20). A rebuild is a
    /// separate execution, with its own attempts, log and retries.
    pub fn of_rebuild(original: Self, n: u32) -> Self {
        let mut hasher = blake3::Hasher::new();
        hasher.update(b"longshore remake 1");
        hasher.update(original.0.as_bytes());
        hasher.update(&n.to_le_bytes());
        let mut bytes = [0; 16];
        bytes.copy_from_slice(&hasher.finalize().as_bytes()[..16]);
        Self(uuid::Builder::from_custom_bytes(bytes).into_uuid())
    }

    /// Derives the execution id for the `n`-th data set row that a step has begun to process. The ids of one step's
    /// rows are consecutive, so that the database can append a million of them to its indexes instead of inserting them
    /// at random places.
    pub fn of_row(step: Self, n: u64) -> Self {
        Self(Uuid::from_u128(Self::of_rebuild(step, 0).first_of_rows().0.as_u128() | u128::from(n)))
    }

    /// Given the execution of a row, returns the id that [`of_row`](Self::of_row) gives for the same step with `n` = 0.
    #[must_use]
    pub fn first_of_rows(self) -> Self {
        Self(Uuid::from_u128(self.0.as_u128() >> 48 << 48))
    }

    /// 32 hex digits, for container names and image tags.
    pub fn to_hex(self) -> String {
        self.0.simple().to_string()
    }
}

impl FromStr for ExecutionId {
    type Err = uuid::Error;

    fn from_str(text: &str) -> Result<Self, uuid::Error> {
        text.parse().map(Self)
    }
}

/// The n-th try of an execution, from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize, JsonSchema, Display)]
#[serde(transparent)]
pub struct Attempt(pub u32);

impl Attempt {
    /// The first try.
    pub const FIRST: Self = Self(1);

    /// The try after this one.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

name_type! {
    /// A worker, which runs beside one Docker Engine. The id is on the worker's disk and survives restarts.
    WorkerId, "worker id", 64
}

name_type! {
    /// A named set of workers that consume from the same queue.
    PoolName, "pool name", 64
}

name_type! {
    /// A shared data set, which is a directory that the operator offers on some hosts (P39).
    DatasetName, "name for a data set", 64
}

impl Default for PoolName {
    fn default() -> Self {
        Self(SmolStr::new_static("default"))
    }
}

text_type! {
    /// The id of a Docker Engine (`/info`, field `ID`). Workers beside the same Engine share its snapshots.
    EngineId
}

text_type! {
    /// A step's name within its run, as shown to users: `test`, or `test[target=test64]` for a step of a matrix.
    StepName
}

impl StepName {
    /// The step's name as written in the pipeline file, without matrix values: `test` for `test[target=test64]`.
    pub fn base(&self) -> &str {
        self.as_str().split('[').next().unwrap_or_default()
    }
}

/// Identifies one start of a worker process (P10). `start` is a counter on the worker's disk, which orders the
/// restarts. `nonce` is random, which tells two workers apart if that disk was cloned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize, JsonSchema, Display)]
#[display("{start}-{nonce:016x}")]
pub struct Incarnation {
    /// How many times the worker has started with this disk, including the current start.
    pub start: u64,
    /// A random number that is drawn at each start.
    pub nonce: u64,
}

/// The sequence number of one coordinator's period as leader (P21). A later leader has a higher number.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize, JsonSchema, Display,
)]
#[serde(transparent)]
pub struct Epoch(pub u64);

/// A partition of the runs, chosen by the hash of the run's id. It is part of every routing key, so that a fleet can
/// grow past one leader.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize, JsonSchema, Display,
)]
#[serde(transparent)]
pub struct Shard(pub u16);

impl Shard {
    /// How many shards there are today.
    pub const COUNT: u16 = 1;

    /// The shard of a run.
    #[expect(clippy::modulo_one, reason = "there is one shard today")]
    pub fn of(run: RunId) -> Self {
        let hash = blake3::hash(run.0.as_bytes());
        let word = u16::from_le_bytes([hash.as_bytes()[0], hash.as_bytes()[1]]);
        Self(word % Self::COUNT)
    }
}

/// Identifies one attempt in messages from and to a worker. Adding the id of the worker gives a [`Fence`], the
/// attempt's fencing token.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct AttemptId {
    /// The run that the attempt belongs to. It determines the shard.
    pub run: RunId,
    /// The execution that the attempt belongs to.
    pub execution: ExecutionId,
    /// The number of the attempt within the execution.
    pub attempt: Attempt,
}

impl AttemptId {
    /// The attempt's shard. The worker sends the attempt's events and output to that shard's queues.
    pub fn shard(&self) -> Shard {
        Shard::of(self.run)
    }

    /// The range that has all attempts of a run, because attempts sort by their run first.
    pub fn all_of(run: RunId) -> std::ops::RangeInclusive<Self> {
        let first = Self { run, execution: ExecutionId(Uuid::nil()), attempt: Attempt(0) };
        first..=Self { run, execution: ExecutionId(Uuid::max()), attempt: Attempt(u32::MAX) }
    }
}

/// A fencing token, which names one attempt and the worker that owns it (P12). Only messages that carry the current
/// attempt's fence have an effect. All others are stale.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize, JsonSchema, Display)]
#[display("{execution}/{attempt}@{owner}")]
pub struct Fence {
    /// The execution that the attempt belongs to.
    pub execution: ExecutionId,
    /// The number of the attempt within the execution.
    pub attempt: Attempt,
    /// The worker that owns the attempt, because the coordinator recorded that worker's `accepted` event in the journal
    /// (P5).
    pub owner: WorkerId,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_would_break_a_queue_or_a_path_are_refused() {
        for bad in ["", "a b", "a/b", "a.b", "-a", "ü", "*", "#", &"x".repeat(65)] {
            assert!(bad.parse::<WorkerId>().is_err(), "{bad:?}");
        }
        assert_eq!("w-1_a".parse::<WorkerId>().unwrap().as_str(), "w-1_a");
        let error = "a b".parse::<PoolName>().unwrap_err();
        assert!(error.to_string().contains("pool name"), "{error}");
    }

    #[test]
    fn an_execution_follows_from_run_and_step() {
        let run = RunId::new();
        let id = |name: &str| ExecutionId::of_step(run, &name.into());
        assert_eq!(id("build"), id("build"));
        assert_ne!(id("build"), id("test"));
        assert_ne!(id("build"), ExecutionId::of_step(RunId::new(), &"build".into()));
    }

    #[test]
    fn ids_are_ordered_as_their_uuids() {
        let uuids = [0, 0xff, 0x100, 1 << 63, 1 << 64, 0xff << 112, 1 << 120, u128::MAX].map(Uuid::from_u128);
        for (a, b) in uuids.into_iter().flat_map(|a| uuids.map(|b| (a, b))) {
            assert_eq!(RunId(a).cmp(&RunId(b)), a.cmp(&b));
            assert_eq!(ExecutionId(a).partial_cmp(&ExecutionId(b)), Some(a.cmp(&b)));
        }
    }
}
