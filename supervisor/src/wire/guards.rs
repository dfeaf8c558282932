//! The restrictions that the supervisor enforces on a command, in addition to its container's limits.

use serde::{Deserialize, Serialize};

/// The port of the container's loopback at which a command finds its proxy. It is below the kernel's ephemeral ports,
/// and no common server uses it.
pub const PROXY_PORT: u16 = 31280;

/// The name of the worker's Unix socket to which the supervisor forwards each connection to [`PROXY_PORT`]. It is in
/// the same directory as the main socket.
pub const PROXY_SOCKET: &str = "net";

/// The name of the file with the supervisor's authentication key. A key is needed under a runtime such as gVisor, where
/// the kernel cannot tell the worker which process is connecting. The supervisor then sends the key at the start of
/// each connection. The file is next to the socket, and is deleted after the first connection.
pub const KEY_FILE: &str = "key";

/// The size of [`KEY_FILE`].
pub const KEY_BYTES: usize = 32;

/// Directories that the supervisor creates under a runtime such as gVisor. The worker looks for them through the Docker
/// Engine, to check that the runtime does not hide the container's writes from the Engine. They are removed before
/// anything is unpacked or started. gVisor would keep a file open, and so keep its mount from becoming read-only.
pub const PROBES: [&str; 2] = ["/.longshore-probe", "/tmp/.longshore-probe"];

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
    /// Whether the command is a sandbox. If so, the supervisor starts no program, and serves [calls](crate::calls)
    /// until the sandbox expires. This may be sent only to a supervisor that announces `sandboxes` in its hello.
    pub sandbox: bool,
    /// Whether the program is only loaded, and is killed before its first instruction.
    pub only_starts: bool,
    /// If set, the only Linux capabilities that processes have or can gain, with one bit for each number. An older
    /// supervisor never receives this field, because a sandbox gets a new container.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub capabilities: Option<u64>,
}

impl Guards {
    /// Whether none of the restrictions is set.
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
    /// The host lacked that memory, while the container was below its own limit.
    pub host_memory: bool,
    /// The command hit its CPU limit: the kernel throttled it in at least ten scheduler periods.
    pub cpus: bool,
    /// The command could not create a process, or had more than [`Guards::processes`].
    pub pids: bool,
    /// The command wrote more than [`Guards::disk_bytes`].
    pub disk: bool,
    /// The host's disk ran low. If `killed` is set, the command was killed for having written a lot to a nearly full
    /// disk. Otherwise, the disk ran out of space or inodes at some point while the command ran.
    pub host_disk: bool,
    /// With `host_disk`: how much of the space or inodes that were free at its start the command has used outside
    /// its caches, in millionths. It is zero if the command has written too little to be measured.
    pub disk_share_ppm: u32,
    /// The supervisor killed the command because of `pids`, `disk` or `host_disk`.
    pub killed: bool,
}
