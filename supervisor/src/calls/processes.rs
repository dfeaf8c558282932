//! The request and reply types for the processes that callers start in a sandbox.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::wire::Status;

/// How much of a process's most recent output is kept for callers that attach late or reconnect.
pub const HISTORY_BYTES: usize = 2 << 20;

/// The arguments of [`Call::Start`](super::Call::Start).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Start {
    /// A random idempotency key. At most one process is started for each key.
    pub key: u64,
    /// The program and its arguments.
    pub argv: Vec<String>,
    /// Environment variables that add to or override those of the sandbox.
    pub env: BTreeMap<String, String>,
    /// The user. `None` means the sandbox's default user.
    pub user: Option<String>,
    /// The working directory, which must exist. `None` means the sandbox's default.
    pub workdir: Option<String>,
    /// A name by which callers find the process.
    pub tag: Option<String>,
    /// Whether the process gets a pipe as its standard input, and not `/dev/null`.
    pub input: bool,
    /// If set, all three standard streams are connected to one terminal of this size.
    pub terminal: Option<Size>,
    /// After this time the process is killed, with all its descendants.
    pub timeout_ms: Option<u64>,
    /// Whether to start the process like a step's command: with the step's user, working directory and environment,
    /// plus `env`. The sandbox's own defaults are then ignored.
    pub as_step: bool,
    /// Whether the process is the container's program, and is spared the signals of the other processes as process 1
    /// would be. A supervisor before 0.5.0 ignores this field.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub as_init: bool,
    /// When the program is run again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restart: Option<Restart>,
    /// If set, the command is [logged](super::Logged), unless the log already has this many.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub logged_max: Option<u32>,
}

/// One of Docker's restart policies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Restart {
    /// Whenever the program ends.
    Always,
    /// When the program fails, at most this often.
    OnFailure(u32),
}

/// What a container runs. A part that is not set in a compose file comes from the image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Program {
    /// `ENTRYPOINT`.
    pub entrypoint: Option<Vec<String>>,
    /// `CMD`.
    pub command: Option<Vec<String>>,
    /// `HEALTHCHECK`.
    pub health: Health,
    /// In a worker's reply: what `docker image inspect` says about the image, in JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
}

impl Program {
    /// The program and its arguments. A container with its own entrypoint does not get the image's command.
    pub fn argv(&self, image: &Self) -> Vec<String> {
        let entrypoint = self.entrypoint.as_ref().or(image.entrypoint.as_ref()).filter(|words| *words != &[""]);
        let of_image = image.command.as_ref().filter(|_| self.entrypoint.is_none());
        let command = self.command.as_ref().filter(|it| !it.is_empty()).or(of_image);
        entrypoint.into_iter().chain(command).flatten().cloned().collect()
    }
}

/// A health check, as Docker's API has it. Zero or empty means that a field is not set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Health {
    /// `NONE`, `CMD` with a program and its arguments, or `CMD-SHELL` with a script.
    pub test: Vec<String>,
    /// The pause before each check.
    pub interval_ms: u64,
    /// After this time a check has failed.
    pub timeout_ms: u64,
    /// For this long, failures do not count.
    pub start_period_ms: u64,
    /// The pause before each check during the start period.
    pub start_interval_ms: u64,
    /// With this many failures the container is unhealthy.
    pub retries: u64,
}

/// The size of a terminal, in characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Size {
    /// The terminal's height.
    pub rows: u16,
    /// The terminal's width.
    pub columns: u16,
}

/// Selects a process. If several match, the newest is used.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Which {
    /// By [`Start::key`].
    Key(u64),
    /// By process id in the sandbox.
    Pid(u32),
    /// By [`Start::tag`].
    Tag(String),
}

/// A running process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listed {
    /// The process id in the sandbox.
    pub pid: u32,
    /// The request that started the process.
    pub start: Start,
}

/// How a process has ended. Its background processes may still be running.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ended {
    /// The exit status that the kernel reported.
    pub status: Status,
    /// Whether the process was killed because its timeout expired.
    pub timed_out: bool,
    /// Whether the process failed, and the kernel OOM-killed some process of the sandbox while it ran.
    pub out_of_memory: bool,
    /// Whether some process was killed for memory although the sandbox was below its limit. A script can pass anyway.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub host_lacked_memory: bool,
    /// With `out_of_memory`: the sandbox's limit in bytes, including the pool's headroom.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_limit: Option<u64>,
}
