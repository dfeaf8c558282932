//! The restrictions that the supervisor enforces on a command, in addition to its container's limits.

use serde::{Deserialize, Serialize};

/// The port of the container's loopback at which a command finds its proxy. It is below the kernel's ephemeral ports,
/// and no common server uses it.
pub const PROXY_PORT: u16 = 31280;

/// The socket, next to the main socket, at which the worker accepts each connection to [`PROXY_PORT`].
pub const PROXY_SOCKET: &str = "net";

/// The file with the supervisor's key. It exists next to the socket until the supervisor has connected for the first
/// time. If there is a key, the supervisor sends it at the start of each connection. Under a runtime such as gVisor,
/// the kernel cannot tell the worker who is connecting.
pub const KEY_FILE: &str = "key";

/// The size of [`KEY_FILE`].
pub const KEY_BYTES: usize = 32;

/// A supervisor that has a key creates these files, and removes them before anything is unpacked or started. The worker
/// looks for them through the Engine: a runtime may hide a container's writes from the Engine.
pub const PROBE_FILES: [&str; 2] = ["/.longshore-probe", "/tmp/.longshore-probe"];

/// The restrictions that the supervisor enforces on a command. See
/// [`StartCommand::guards`](super::StartCommand::guards).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Guards {
    /// The command is killed when the files that it has made or changed use more bytes than this.
    pub disk_bytes: Option<u64>,
    /// The command is killed when it has more processes than this. Used under runtimes where the container's own limit
    /// cannot enforce that.
    pub processes: Option<u32>,
    /// Whether the command gets a proxy at [`PROXY_PORT`].
    pub proxy: bool,
    /// Whether the command is a sandbox: no program is started, and the supervisor takes [calls](crate::calls) until
    /// its time is over. This may be sent only to a supervisor that announces `sandboxes` in its hello.
    pub sandbox: bool,
}

impl Guards {
    /// Whether no guard is set.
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
    /// The kernel throttled the command in ten periods or more.
    pub cpus: bool,
    /// The command could not create a process, or had more than [`Guards::processes`].
    pub pids: bool,
    /// The command wrote more than [`Guards::disk_bytes`].
    pub disk: bool,
    /// With `killed`: the command had written a lot when its host's disk was nearly full. Without `killed`: the disk
    /// had no bytes or no inodes left at some time while the command ran.
    pub host_disk: bool,
    /// The supervisor killed the command because of `pids`, `disk` or `host_disk`.
    pub killed: bool,
}
