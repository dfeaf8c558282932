//! What is stored about a sandbox.

use std::collections::BTreeMap;
use std::fmt;

use longshore_core::journal::Millis;
use longshore_protocol::WorkerId;
use longshore_protocol::capacity::millicpus;
use longshore_protocol::event::AttemptId;
use longshore_protocol::features::KeptFiles;
use longshore_protocol::link::Reach;
use longshore_storage::store::documents::{DocumentRange, Kind};
use longshore_storage::store::{Store, StoreError};
use longshore_supervisor::calls::Settings;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// How long calls are still told why a sandbox has ended.
pub const ENDED_MS: Millis = 15 * 60 * 1000;

/// How long a paused sandbox is kept, unless its owner has asked for another time.
pub(crate) const PAUSED_MS: Millis = 7 * 24 * 60 * 60 * 1000;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Record {
    /// Hex digits, so that it fits a host name. Newer ones sort later.
    pub id: String,
    pub tenant: String,
    /// As it was asked for.
    pub template: String,
    pub container: Container,
    pub settings: Settings,
    /// What runs in the background from its start on.
    pub service: Option<StartCommand>,
    pub reach: Reach,
    pub ports: Ports,
    /// Whatever its owner wants to find it by.
    pub metadata: BTreeMap<String, String>,
    /// Allows all within it.
    pub token: String,
    pub created_at_ms: Millis,
    /// When it times out; or when it was paused, or has ended.
    pub until_ms: Millis,
    /// How long it was given last, which a request that wakes it gives it again.
    pub timeout_ms: Millis,
    pub on_timeout: OnTimeout,
    /// How long the sandbox is kept after a pause, in place of [`PAUSED_MS`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention_ms: Option<Millis>,
    /// Whether its last pause kept only its files.
    pub lost_processes: bool,
    pub state: State,
}

/// What a sandbox's container is made of.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Container {
    /// What its files start from.
    pub image: String,
    /// What is on top of that.
    pub files: Option<KeptFiles>,
    pub memory_bytes: u64,
    pub cpus: Option<f64>,
}

/// Limits that a client asks for in place of those of a template, or of a paused sandbox.
#[derive(Clone, Copy, Default)]
pub struct Sizes {
    pub memory_bytes: Option<u64>,
    pub cpus: Option<f64>,
}

impl Container {
    pub fn resized(&self, sizes: Sizes) -> Self {
        let memory_bytes = sizes.memory_bytes.unwrap_or(self.memory_bytes);
        Self { memory_bytes, cpus: sizes.cpus.or(self.cpus), ..self.clone() }
    }

    /// The limit on processor time, rounded up to whole processors.
    pub fn processors(&self) -> Option<u64> {
        self.cpus.map(|cpus| millicpus(cpus).div_ceil(1000).max(1))
    }
}

/// A template's background command. No snapshot has its memory, so each sandbox starts it anew.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartCommand {
    pub start: String,
    /// It passes once the service is ready.
    pub ready: Option<String>,
}

/// Who reaches the servers in a sandbox.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Ports {
    /// Everybody who knows its id.
    pub are_public: bool,
    /// The `Host` that they see, with `${PORT}`.
    pub host: Option<String>,
    /// Whether a server that listens only on the loopback is unreachable from outside.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hides_localhost: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OnTimeout {
    End,
    Pause,
    /// As `Pause`, until the next call.
    Doze,
    /// Only its files are kept.
    Store,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    Running(Place),
    /// Paused, with its processes.
    Stopped(Place),
    /// Paused, without a container.
    Stored(KeptFiles),
    Ended(Ending),
}

/// The attempt that a sandbox is, and its owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    pub claim: AttemptId,
    pub worker: WorkerId,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Ending {
    Killed,
    TimedOut,
    /// It has hit a limit.
    Failed(String),
    Lost(String),
}

/// What people see of a [`State`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    Running,
    Paused,
    Ended,
}

impl Record {
    /// Its supervisor keeps its time, so this may be ahead of [`state`](Self::state).
    pub fn phase(&self, now: Millis) -> Phase {
        match self.state {
            State::Running(_) if now < self.until_ms => Phase::Running,
            State::Running(_) if self.on_timeout == OnTimeout::End => Phase::Ended,
            State::Running(_) | State::Stopped(_) | State::Stored(_) => Phase::Paused,
            State::Ended(_) => Phase::Ended,
        }
    }

    pub fn place(&self) -> Option<&Place> {
        match &self.state {
            State::Running(place) | State::Stopped(place) => Some(place),
            State::Stored(_) | State::Ended(_) => None,
        }
    }

    /// How it has ended, once that is stored.
    pub fn ending(&self) -> Option<&Ending> {
        if let State::Ended(ending) = &self.state { Some(ending) } else { None }
    }

    /// Whether it has ended so long ago that nobody is told any more.
    pub fn is_forgotten(&self, now: Millis) -> bool {
        self.ending().is_some() && now >= self.until_ms + ENDED_MS
    }

    /// When a paused one is removed.
    pub fn expires_at_ms(&self) -> Millis {
        self.until_ms + self.retention_ms.unwrap_or(PAUSED_MS)
    }

    /// Allows only to reach its ports.
    pub fn port_token(&self) -> String {
        blake3::Hash::from(blake3::derive_key("longshore: the ports of a sandbox", self.token.as_bytes())).to_string()
    }
}

impl fmt::Display for Ending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Killed | Self::TimedOut => {
                let cause = if *self == Self::Killed { "killed" } else { "timed out" };
                write!(f, "the sandbox was killed or reached its end of life ({cause})")
            }
            Self::Failed(reason) => write!(f, "it was ended: {reason}"),
            Self::Lost(reason) => write!(f, "it was lost, which is the fleet's fault and not its commands': {reason}"),
        }
    }
}

/// The records in a store, oldest first.
pub async fn stored(store: &dyn Store) -> Result<Vec<Record>, StoreError> {
    read_pages(store, (Kind::Sandbox, ""), |record: &Record| record.id.clone()).await
}

const PAGE: u32 = 1000;

/// All documents of a kind whose ids have a prefix. `rest_of_id` gives what follows that.
pub async fn read_pages<T: DeserializeOwned>(
    store: &dyn Store,
    (kind, prefix): (Kind, &str),
    rest_of_id: impl Fn(&T) -> String,
) -> Result<Vec<T>, StoreError> {
    let mut all: Vec<T> = Vec::new();
    loop {
        let after = all.last().map(&rest_of_id).unwrap_or_default();
        let page: Vec<T> = store.read_all(DocumentRange { kind, prefix, after: &after, limit: PAGE }).await?;
        let is_last = page.len() < PAGE as usize;
        all.extend(page);
        if is_last {
            return Ok(all);
        }
    }
}
