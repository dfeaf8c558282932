//! What keeps a command within its bounds, beside the limits of its container.

use serde::{Deserialize, Serialize};

/// The port of the container's loopback at which a command finds its proxy. It is below the ports that the kernel gives
/// out, and no usual server has it.
pub const PROXY_PORT: u16 = 31280;

/// The socket beside the usual one at which the worker takes each connection to that port.
pub const PROXY_SOCKET: &str = "net";

/// A file beside the socket, until the supervisor has connected for the first time. If it is there, each connection of the
/// supervisor begins with its bytes: under another runtime, the kernel cannot tell the worker who connects.
pub const KEY_FILE: &str = "key";

/// The size of [`KEY_FILE`].
pub const KEY_BYTES: usize = 32;

/// A supervisor that has a key makes these, and removes them before anything is unpacked or started. The worker looks for
/// them through the Engine: a runtime may keep what is written to itself.
pub const PROBE_FILES: [&str; 2] = ["/.longshore-probe", "/tmp/.longshore-probe"];

/// [`StartCommand::guards`](super::StartCommand::guards).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Guards {
    /// The command is killed when the files that it has made or changed take more.
    pub disk_bytes: Option<u64>,
    /// It is killed when it has more processes. For a runtime under which the container's own limit cannot say that.
    pub processes: Option<u32>,
    /// Whether it finds a proxy at [`PROXY_PORT`].
    pub proxy: bool,
    /// Whether it is a sandbox: no program is started, and the supervisor takes [calls](crate::calls) until its time is over.
    /// Only one that says `sandboxes` in its hello may get it.
    pub sandbox: bool,
}

impl Guards {
    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The limits that a command hit, whether or not it survived.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "independent findings")]
pub struct Hit {
    /// The kernel killed a process for lack of memory.
    pub memory: bool,
    /// The kernel held it back in ten periods or more.
    pub cpus: bool,
    /// It could not make a process, or had more than [`Guards::processes`].
    pub pids: bool,
    /// It wrote more than [`Guards::disk_bytes`].
    pub disk: bool,
    /// With `killed`: it had written much when its host's disk was nearly full. Without: the disk had no bytes or no inodes
    /// left at some time while the command ran.
    pub host_disk: bool,
    /// The supervisor killed it for one of the last three.
    pub killed: bool,
}
