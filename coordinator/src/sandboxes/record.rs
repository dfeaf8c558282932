//! What is stored about a sandbox.

use std::collections::BTreeMap;
use std::fmt;

use longshore_core::journal::Millis;
use longshore_protocol::WorkerId;
use longshore_protocol::capacity::millicpus;
use longshore_protocol::event::AttemptId;
use longshore_protocol::features::KeptFiles;
use longshore_protocol::link::Reach;
use longshore_supervisor::calls::Settings;
use serde::{Deserialize, Serialize};

/// How long calls are still told why a sandbox has ended.
pub(super) const ENDED_MS: Millis = 15 * 60 * 1000;

/// How long a paused sandbox is kept, unless its owner has asked for another time.
pub(super) const PAUSED_MS: Millis = 7 * 24 * 60 * 60 * 1000;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Record {
    /// Hex digits, so that it fits a host name. Newer ones sort later.
    pub(crate) id: String,
    pub(crate) tenant: String,
    /// As it was asked for.
    pub(crate) template: String,
    pub(crate) container: Container,
    pub(crate) settings: Settings,
    /// What runs in the background from its start on.
    pub(crate) service: Option<Service>,
    pub(crate) reach: Reach,
    pub(crate) ports: Ports,
    /// Whatever its owner wants to find it by.
    pub(crate) metadata: BTreeMap<String, String>,
    /// Allows all within it.
    pub(crate) token: String,
    pub(crate) created_at_ms: Millis,
    /// When it times out; or when it was paused, or has ended.
    pub(crate) until_ms: Millis,
    /// How long it was given last, which a request that wakes it gives it again.
    pub(crate) timeout_ms: Millis,
    pub(crate) on_timeout: OnTimeout,
    /// How long the sandbox is kept after a pause, in place of [`PAUSED_MS`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) retention_ms: Option<Millis>,
    /// Whether its last pause kept only its files.
    pub(crate) lost_processes: bool,
    pub(crate) state: State,
}

/// What a sandbox's container is made of.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Container {
    /// What its files start from.
    pub(crate) image: String,
    /// What is on top of that.
    pub(crate) files: Option<KeptFiles>,
    pub(crate) memory_bytes: u64,
    pub(crate) cpus: Option<f64>,
}

/// Limits that a client asks for in place of those of a template, or of a paused sandbox.
#[derive(Clone, Copy, Default)]
pub(crate) struct Sizes {
    pub(crate) memory_bytes: Option<u64>,
    pub(crate) cpus: Option<f64>,
}

impl Container {
    pub(super) fn resized(&self, sizes: Sizes) -> Self {
        let memory_bytes = sizes.memory_bytes.unwrap_or(self.memory_bytes);
        Self { memory_bytes, cpus: sizes.cpus.or(self.cpus), ..self.clone() }
    }

    /// The limit on processor time, rounded up to whole processors.
    pub(crate) fn processors(&self) -> Option<u64> {
        self.cpus.map(|cpus| millicpus(cpus).div_ceil(1000).max(1))
    }
}

/// A template's background command. No snapshot has its memory, so each sandbox starts it anew.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Service {
    pub(crate) start: String,
    /// It passes once the service is ready.
    pub(crate) ready: Option<String>,
}

/// Who reaches the servers in a sandbox.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Ports {
    /// Everybody who knows its id.
    pub(crate) are_public: bool,
    /// The `Host` that they see, with `${PORT}`.
    pub(crate) host: Option<String>,
    /// Whether a server that listens only on the loopback is unreachable from outside.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) hides_localhost: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum OnTimeout {
    End,
    Pause,
    /// As `Pause`, until the next call.
    Doze,
    /// Only its files are kept.
    Store,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum State {
    Running(Place),
    /// Paused, with its processes.
    Stopped(Place),
    /// Paused, without a container.
    Stored(KeptFiles),
    Ended(Ending),
}

/// The attempt that a sandbox is, and its owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Place {
    pub(crate) claim: AttemptId,
    pub(crate) worker: WorkerId,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub(crate) enum Ending {
    Killed,
    TimedOut,
    /// It has hit a limit.
    Failed(String),
    Lost(String),
}

/// What people see of a [`State`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Phase {
    Running,
    Paused,
    Ended,
}

impl Record {
    /// Its supervisor keeps its time, so this may be ahead of [`state`](Self::state).
    pub(crate) fn phase(&self, now: Millis) -> Phase {
        match self.state {
            State::Running(_) if now < self.until_ms => Phase::Running,
            State::Running(_) if self.on_timeout == OnTimeout::End => Phase::Ended,
            State::Running(_) | State::Stopped(_) | State::Stored(_) => Phase::Paused,
            State::Ended(_) => Phase::Ended,
        }
    }

    pub(crate) fn place(&self) -> Option<&Place> {
        match &self.state {
            State::Running(place) | State::Stopped(place) => Some(place),
            State::Stored(_) | State::Ended(_) => None,
        }
    }

    /// How it has ended, once that is stored.
    pub(crate) fn ending(&self) -> Option<&Ending> {
        if let State::Ended(ending) = &self.state { Some(ending) } else { None }
    }

    /// Whether it has ended so long ago that nobody is told any more.
    pub(crate) fn is_forgotten(&self, now: Millis) -> bool {
        self.ending().is_some() && now >= self.until_ms + ENDED_MS
    }

    /// When a paused one is removed.
    pub(crate) fn expires_at_ms(&self) -> Millis {
        self.until_ms + self.retention_ms.unwrap_or(PAUSED_MS)
    }

    /// Allows only to reach its ports.
    pub(crate) fn port_token(&self) -> String {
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
