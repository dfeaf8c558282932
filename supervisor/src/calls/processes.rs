//! The processes that callers start in a sandbox.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::wire::Status;

/// How much of a process's last output is kept for a caller who attaches later, or again.
pub const HISTORY_BYTES: usize = 2 << 20;

/// [`Call::Start`](super::Call::Start).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Start {
    /// Random. No two processes are started for one key.
    pub key: u64,
    /// The program and its arguments.
    pub argv: Vec<String>,
    /// On top of the sandbox's.
    pub env: BTreeMap<String, String>,
    /// `None`: the sandbox's.
    pub user: Option<String>,
    /// It must exist. `None`: the sandbox's.
    pub workdir: Option<String>,
    /// A name by which callers find it.
    pub tag: Option<String>,
    /// Whether it gets a pipe as its standard input, and not `/dev/null`.
    pub input: bool,
    /// With this, all three streams are one terminal.
    pub terminal: Option<Size>,
    /// After this it is killed, with all that it has started.
    pub timeout_ms: Option<u64>,
    /// Whether it starts exactly as the sandbox's step would, with `env` on top.
    pub as_step: bool,
}

/// The size of a terminal, in characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Size {
    /// Its height.
    pub rows: u16,
    /// Its width.
    pub columns: u16,
}

/// Names a process. Of several, the newest is meant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Which {
    /// By [`Start::key`].
    Key(u64),
    /// By its id in the sandbox.
    Pid(u32),
    /// By [`Start::tag`].
    Tag(String),
}

/// A process that runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listed {
    /// Its id in the sandbox.
    pub pid: u32,
    /// What it was started with.
    pub start: Start,
}

/// How a process has ended. What it has started in the background may live on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ended {
    /// As the kernel reported it.
    pub status: Status,
    /// It was killed for its timeout.
    pub timed_out: bool,
    /// It has failed, and the kernel has killed a process of the sandbox for lack of memory while it ran.
    pub out_of_memory: bool,
}
