//! The messages between a worker and a supervisor, and their frames.
//!
//! The worker listens on a unix socket, the supervisor connects, and both begin with a hello. A frame is
//! `length u32 LE | kind u8 | payload`; `length` counts the kind and the payload. Payloads are JSON, except for bytes
//! of output and of tars. Unknown fields and frames of unknown kinds are ignored. So increase [`VERSION`] for any
//! change that the other side must not ignore.
//!
//! ```text
//! worker                          supervisor
//!    |<- Hello{state, clean} ---------|   at once, on every connection
//!    |-- Hello{version, orphan_ms} -->|   now the supervisor has a worker,
//!    |<- Output ... Exited -----------|   and sends unacknowledged output again
//!    |-- Inject, InjectData* -------->|   only while no command runs
//!    |-- InjectEnd ------------------>|
//!    |<- Injected | InjectFailed -----|
//!    |-- Start ---------------------->|
//!    |<- Started | CannotStart -------|
//!    |<- Output* ---------------------|
//!    |-- Acked* --------------------->|   P16: what is on the worker's disk
//!    |-- Extend* -------------------->|   P18: the command's lease ends later
//!    |-- Stop ----------------------->|
//!    |<- Exited ----------------------|   after the last byte of both streams
//!    |-- Extract -------------------->|   the tar comes through a connection of its own
//!    |-- Clean ---------------------->|   before the next Start
//!    |<- Cleaned ---------------------|
//!    |-- End ------------------------>|   the supervisor exits, and with it the container
//! ```

mod codec;
mod contents;
mod guards;
mod open;
mod provided;

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

pub use codec::{
    Decoder, FRAME_BYTES_MAX, Message, OUTPUT_BYTES_MAX, WireError, encode, encode_inject_data, encode_output,
};
pub use contents::{Contents, EXIT_PLACEHOLDER, MARKER, SparseFile};
pub use guards::{Guards, Hit, KEY_BYTES, KEY_FILE, PROBES, PROXY_PORT, PROXY_SOCKET};
pub use open::{OPEN_SOCKET, Open, Opened, ToOpen};
pub use provided::{
    CHECKSUM_PATH, CacheMount, HOST_CA_FILE, MOUNTED_AT, NO_TESTS, OPERATOR_CA_FILE, PRIVATE_DIR, ROW_PATH,
    SUMMARY_PATH, Secret, SplitOrder, VALUES_PATH,
};

use crate::extraction::Extract;

/// The protocol version, which both hello messages carry. A supervisor closes the connection of a worker that has
/// another version; a worker gives up a container whose supervisor has another version.
pub const VERSION: u32 = 2;

/// P17: the default for how long a supervisor keeps running without a worker. A command-line argument or the worker's
/// hello message can override it.
pub const ORPHAN_MS_DEFAULT: u64 = 600_000;

/// The socket next to the main socket, at which the worker receives the response to [`ToSupervisor::Extract`].
pub const EXTRACT_SOCKET: &str = "out";

/// A container has a mount here until it has got its first [root](crate::overlay::Root).
pub const ROOTS_AT: &str = "/dev/longshore/roots";

/// A message from the worker to the supervisor.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "a message lives only until it is encoded")]
pub enum ToSupervisor {
    /// The first frame of every connection.
    Hello(WorkerHello),
    /// Starts a command. The response is `Started` or `CannotStart`. The worker may repeat it, and gets the same
    /// answer.
    Start(StartCommand),
    /// Acknowledges output: everything before these offsets is on the worker's disk. There is no response.
    Acked(Acked),
    /// P18: extends the command's lease. There is no response. The message is ignored if the command has ended or is
    /// being ended, or if it would shorten the lease.
    Extend(Extend),
    /// Stops the command: sends TERM to every process now, and KILL after the grace period. The only response is
    /// `Exited`. The request is ignored if the command is no longer running. A second `Stop` can shorten the grace
    /// period, but cannot extend it.
    Stop(Stop),
    /// Starts the upload of a tar to unpack in the container. The response is `Injected` once the whole tar is
    /// unpacked, or `InjectFailed` as soon as an error occurs.
    Inject(Inject),
    /// The next chunk of the tar, of any length. After a failure, the remaining chunks are ignored.
    InjectData(Vec<u8>),
    /// The worker has finished sending the tar. If the worker could send only a part, the end-of-archive marker is
    /// missing, and unpacking fails.
    InjectEnd,
    /// Packs files while no command runs. The supervisor connects to [`EXTRACT_SOCKET`], and sends the tar in chunks
    /// (`length u32 LE | bytes`), an empty chunk, and an [`Extracted`](crate::extraction::Extracted) as JSON.
    Extract(Extract),
    /// Opens sockets for the worker, at any time. The response comes through [`OPEN_SOCKET`].
    Open(Open),
    /// Under gVisor, gives a new container its root. The response is that of an `Inject`.
    EnterRoot(EnterRoot),
    /// Removes all that a command left behind, except its files. The response is `Cleaned`.
    Clean(Clean),
    /// Tells the supervisor to kill all processes and exit at once. There is no response, except that the connection
    /// closes. This message is accepted even before the hello, so that a worker can shut down a supervisor with a
    /// different protocol version.
    End,
}

/// A message from the supervisor to the worker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FromSupervisor {
    /// The first frame of every connection.
    Hello(SupervisorHello),
    /// The command's program is running. Under a runtime such as gVisor, the supervisor repeats this message every
    /// second as a heartbeat.
    Started(Started),
    /// The command did not start, and nothing of it runs.
    CannotStart(CannotStart),
    /// A piece of output, at most [`OUTPUT_BYTES_MAX`] long. Each stream is in order.
    Output(Output),
    /// The command has ended. Nothing else runs in the container, and all output was sent before this.
    Exited(Exited),
    /// The tar is unpacked.
    Injected,
    /// Unpacking the tar failed. Some files may have been written.
    InjectFailed(InjectFailed),
    /// The response to `Clean`. No process is running any more, and the container has been cleaned as far as possible.
    Cleaned(Cleaned),
}

/// The payload of [`ToSupervisor::Hello`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerHello {
    /// The worker's protocol [`VERSION`].
    pub version: u32,
    /// How long the supervisor lives on without a worker (P17).
    pub orphan_ms: u64,
}

/// The payload of [`ToSupervisor::Start`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartCommand {
    /// The command's id, which is the fence (fencing token) of its attempt. It has at most 255 bytes.
    pub id: String,
    /// The program and its arguments. A program without a `/` is looked up in the `PATH` of `env`.
    pub argv: Vec<String>,
    /// The whole environment, the image's and the step's. A missing `PATH`, `HOME` or `HOSTNAME` is added as Docker
    /// does. If two variables have the same name, the last one wins.
    pub env: Vec<(String, String)>,
    /// The working directory, or `None` for `/`. A missing directory is created, and belongs to the user.
    #[serde(default)]
    pub workdir: Option<String>,
    /// The user to run as, in the form `name|uid[:group|gid]`. Names are looked up in the container's `/etc/passwd` and
    /// `/etc/group`. `None` or an empty string means root.
    #[serde(default)]
    pub user: Option<String>,
    /// P17: the time after which the supervisor kills the command. It is the step's timeout, plus its grace period and
    /// a margin.
    pub limit_ms: u64,
    /// P18: the deadline by which the command must end, unless the worker [extends](ToSupervisor::Extend) it. A command
    /// whose deadline has already passed is not started.
    #[serde(default)]
    pub lease: Option<Lease>,
    /// The VOLUMEs that the image declares (see [`Clean`]). The supervisor records their state before the first command
    /// runs, because later it could not tell which files came from the image.
    #[serde(default)]
    pub volumes: Vec<String>,
    /// The command's secrets, which are masked in its output.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub secrets: Vec<Secret>,
    /// Whether the command gets an empty file at [`VALUES_PATH`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub values: bool,
    /// Whether the command gets an empty file at [`SUMMARY_PATH`]. A supervisor of 0.1.0 ignores this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub summary: bool,
    /// Whether the command gets an empty file at [`CHECKSUM_PATH`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub checksum: bool,
    /// The data row to write to [`ROW_PATH`]. An older supervisor would ignore this field, but never receives it.
    /// Containers are reused only within one run, and a run with rows uses only workers that support rows (P28).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub row: Option<String>,
    /// The caches, which are locked while the command runs. If one is in use, the answer is [`Fault::Busy`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub caches: Vec<CacheMount>,
    /// The paths that were mount points in the parent step's container. The supervisor gives each one to the owner of
    /// its parent directory.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unmounted: Vec<String>,
    /// The extra limits that the supervisor enforces, and whether it runs a proxy or a sandbox. These settings may be
    /// sent only to a supervisor that announces `guards` in its hello.
    #[serde(default, skip_serializing_if = "Guards::is_empty")]
    pub guards: Guards,
}

impl StartCommand {
    /// Whether this command uses features, such as secrets or caches, that require a supervisor with the `provides`
    /// flag in its hello message. An older supervisor would silently ignore those features.
    pub fn needs_provision(&self) -> bool {
        self.values || !self.secrets.is_empty() || !self.caches.is_empty()
    }
}

/// The deadline for the command of an exclusive step. See [`StartCommand::lease`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// The time by which all of the command's processes must be dead, in ms of the host's `CLOCK_BOOTTIME`. The value
    /// is an absolute time, because a duration would become wrong if the reader of the message were suspended.
    pub dead_by_ms: u64,
    /// The time from TERM to KILL. KILL comes at `dead_by_ms`.
    pub grace_ms: u64,
}

impl Lease {
    /// When TERM is sent, in ms of `CLOCK_BOOTTIME`.
    pub fn term_at_ms(&self) -> u64 {
        self.dead_by_ms.saturating_sub(self.grace_ms)
    }
}

/// A number of bytes for each stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offsets {
    /// Bytes of standard output.
    pub stdout: u64,
    /// Bytes of standard error.
    pub stderr: u64,
}

/// The payload of [`ToSupervisor::Acked`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acked {
    /// The command's id. The acknowledgement is ignored for any other command.
    pub id: String,
    /// For each stream, the offset up to which the output is acknowledged. The supervisor can discard the bytes before
    /// it.
    pub upto: Offsets,
}

/// The payload of [`ToSupervisor::Extend`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extend {
    /// The command's id.
    pub id: String,
    /// The new value of [`Lease::dead_by_ms`].
    pub dead_by_ms: u64,
}

/// The payload of [`ToSupervisor::Stop`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stop {
    /// The command's id.
    pub id: String,
    /// The time from TERM to KILL; 0 means KILL at once.
    pub grace_ms: u64,
}

/// The payload of [`ToSupervisor::Inject`]. It announces an uncompressed tar, whose entries are unpacked by the rules
/// of [`injection`](crate::injection).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inject {
    /// The absolute path to unpack into. Missing directories are created.
    pub target: String,
    /// The user who owns the unpacked files and any newly created directories, in the format of [`StartCommand::user`].
    #[serde(default)]
    pub user: Option<String>,
}

/// The payload of [`ToSupervisor::EnterRoot`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnterRoot {
    /// The directory that becomes the root.
    pub at: PathBuf,
    /// The [mounts that move](crate::overlay::MountPoints::moves).
    pub moves: Vec<(PathBuf, PathBuf)>,
}

/// The payload of [`ToSupervisor::Clean`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clean {
    /// The image's declared VOLUMEs, as in [`StartCommand`].
    pub volumes: Vec<String>,
    /// Absolute paths of files that may be sockets. A commit does not keep sockets, so they are removed. `None`: the
    /// supervisor searches the root file system for them.
    #[serde(default)]
    pub sockets: Option<Vec<String>>,
}

/// The payload of [`FromSupervisor::Hello`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "each release adds what it provides")]
pub struct SupervisorHello {
    /// The supervisor's protocol [`VERSION`].
    pub version: u32,
    /// The supervisor's process id as it sees it. Inside a container this is always 1.
    pub pid: u32,
    /// The command that runs here, or ran last.
    pub state: CommandState,
    /// Whether a `Start` is allowed: no command has run since the container's start, or since the last `Clean` that
    /// worked.
    pub clean: bool,
    /// Whether the supervisor supports `Extract`, and a command's secrets, values and caches. The supervisor of 0.1.0
    /// does not.
    #[serde(default)]
    pub provides: bool,
    /// Whether the supervisor supports a command's [`Guards`].
    #[serde(default)]
    pub guards: bool,
    /// Whether the supervisor supports running as a [sandbox](Guards::sandbox).
    #[serde(default)]
    pub sandboxes: bool,
    /// Whether the supervisor supports [`Open`].
    #[serde(default)]
    pub opens: bool,
}

/// The state of the current or last command, sent as [`SupervisorHello::state`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "snake_case")]
pub enum CommandState {
    /// No command since the container's start, or since it was cleaned.
    Idle,
    /// A command is running, or the end of its output has not been read yet.
    Running(Progress),
    /// A command has ended. Kept until the next `Clean` or `End`.
    Ended(Ended),
    /// The last command did not start. Kept until the next `Start`.
    CannotStart(CannotStart),
}

/// The progress of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The command's id, as given in [`StartCommand::id`].
    pub id: String,
    /// The id of the command's first process, inside the container.
    pub pid: u32,
    /// How long the command has run. The time that the host slept counts (`CLOCK_BOOTTIME`).
    pub ran_ms: u64,
    /// For each stream, the offset of the oldest output that the supervisor still has in its buffer. The supervisor
    /// resends the output from there.
    pub from: Offsets,
    /// How much output was read so far.
    pub have: Offsets,
}

/// A command that has ended. Some of its output may not be acknowledged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ended {
    /// The command's progress at the end.
    pub progress: Progress,
    /// How the command ended, as in `Exited`.
    pub exit: Exit,
}

/// The payload of [`FromSupervisor::Started`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Started {
    /// The command's id, as given in [`StartCommand::id`].
    pub id: String,
    /// The id of the command's first process, inside the container.
    pub pid: u32,
}

/// The payload of [`FromSupervisor::CannotStart`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CannotStart {
    /// The command's id, as given in [`StartCommand::id`].
    pub id: String,
    /// The exit code that a shell would give: 127 for a missing program, 126 for one that cannot be executed. It is
    /// `None` for failures that have no such code, such as an unknown user or a bad working directory. It is also
    /// `None` if the command is not at fault.
    pub exit: Option<u8>,
    /// The human-readable reason.
    pub reason: String,
    /// What caused the failure, for example the request or the container.
    #[serde(rename = "whose")]
    pub fault: Fault,
}

/// The payload of [`FromSupervisor::Output`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Output {
    /// The command's id, as given in [`StartCommand::id`].
    pub id: String,
    /// The stream that the output comes from.
    pub stream: Stream,
    /// When the output was read, in milliseconds since 1970.
    pub at_ms: u64,
    /// The first byte's offset in the stream.
    pub offset: u64,
    /// The output, which is never empty.
    pub bytes: Vec<u8>,
}

/// The two streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Stream {
    /// Standard output.
    Stdout,
    /// Standard error.
    Stderr,
}

/// The payload of [`FromSupervisor::Exited`]. There is no explicit acknowledgement: a later `Clean` or `End` implies
/// that the worker has saved the exit to disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exited {
    /// The command's id, as given in [`StartCommand::id`].
    pub id: String,
    /// How the command ended.
    pub exit: Exit,
}

/// How a command ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exit {
    /// The status of the command's first process, as the kernel reported it.
    pub status: Status,
    /// Whether the command failed and the kernel OOM-killed a process in the container while the command was running.
    pub oom_killed: bool,
    /// The time from the command's start to the end of its first process, however late its output is read. It is
    /// measured like [`Progress::ran_ms`].
    pub ran_ms: u64,
    /// The resources that the command and its descendants used.
    pub usage: Usage,
    /// How many bytes of output the command wrote.
    pub offsets: Offsets,
    /// What ended the command.
    pub by: EndedBy,
    /// Whether the file at [`SUMMARY_PATH`] has content. Most steps write no summary, and the worker can then skip the
    /// [`ToSupervisor::Extract`] request for it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub wrote_summary: bool,
    /// The limits that the command hit.
    #[serde(default)]
    pub hit: Hit,
}

/// An exit status, as `wait(2)` reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Status {
    /// The process exited with this code.
    Code(u8),
    /// This signal ended the process.
    Signal(u8),
}

impl Status {
    /// The status as one number, as a shell reports it: `128 + n` for a signal.
    pub fn code(self) -> u8 {
        match self {
            Self::Code(code) => code,
            Self::Signal(signal) => 128_u8.saturating_add(signal),
        }
    }
}

/// A command's resource usage, as the kernel counted it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// CPU time in user mode.
    pub user_ms: u64,
    /// CPU time in the kernel.
    pub system_ms: u64,
    /// The largest resident size of any of the command's processes.
    pub max_rss_bytes: u64,
    /// The highest memory use that was sampled in the container, without the page cache. `None` without a memory
    /// cgroup.
    #[serde(default)]
    pub peak_memory_bytes: Option<u64>,
}

/// Why a command ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EndedBy {
    /// The command ended by itself.
    Itself,
    /// A `Stop` ended the command.
    Stopped,
    /// [`StartCommand::limit_ms`] passed (P17).
    Limit,
    /// [`StartCommand::lease`] ended, or was about to (P18).
    Lease,
}

/// The payload of [`FromSupervisor::InjectFailed`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InjectFailed {
    /// The human-readable reason.
    pub reason: String,
    /// What caused the failure: the tar, the request or the container.
    #[serde(rename = "whose")]
    pub fault: Fault,
}

/// Whose fault a failure is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fault {
    /// The input is at fault: it is not a complete tar.
    Input,
    /// The request is at fault. For example, a tar entry escapes the target directory, or the program to start does not
    /// exist.
    #[serde(rename = "refused")]
    Request,
    /// The container is at fault: its disk or process table is full, or something else runs there.
    #[serde(rename = "io")]
    Container,
    /// Nothing is at fault: another command has locked one of this command's caches. The `reason` field then holds that
    /// cache's path.
    Busy,
}

/// The payload of [`FromSupervisor::Cleaned`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cleaned {
    /// The reason why this container must not run another command, or `None` if it can be reused.
    pub unfit: Option<String>,
    /// A summary of the files that could make a commit fail. It is present only if the supervisor scanned the whole
    /// root file system (see [`Clean::sockets`]).
    #[serde(default)]
    pub contents: Option<Contents>,
    /// The table of users or groups, if it has become a pipe or a device. An Engine reads both tables whenever it starts
    /// a container, and would wait for ever.
    #[serde(default)]
    pub blocking_table: Option<String>,
}
