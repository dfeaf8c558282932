//! The messages between a worker and a supervisor, and their frames.
//!
//! The worker listens on a unix socket, the supervisor connects, and both begin with a hello. A frame is `length u32 LE
//! | kind u8 | payload`; `length` counts the kind and the payload. Payloads are JSON, except for bytes of output and of
//! tars. Unknown fields and frames of unknown kinds are ignored: a change that the other side must know of raises
//! [`VERSION`].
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
mod provided;
mod undo;

use serde::{Deserialize, Serialize};

pub use codec::{
    Decoded, Decoder, FRAME_BYTES_MAX, Message, OUTPUT_BYTES_MAX, WireError, encode, encode_inject_data, encode_output,
};
pub use contents::{Contents, SparseFile};
pub use guards::{Guards, Hit, KEY_BYTES, KEY_FILE, PROBE_FILES, PROXY_PORT, PROXY_SOCKET};
pub use provided::{
    CacheMount, HOST_CA_FILE, OPERATOR_CA_FILE, PRIVATE_DIR, ROW_PATH, SUMMARY_PATH, Secret, VALUES_PATH,
};
pub use undo::{FileTime, ORIGINALS_FILE, Original, Undo};

use crate::extraction::Extract;

/// Both hellos carry this. A supervisor closes the connection of a worker that has another version; a worker gives up a
/// container whose supervisor has another version.
pub const VERSION: u32 = 2;

/// P17: how long a supervisor lives without a worker, if neither its arguments nor a hello say otherwise.
pub const ORPHAN_MS_DEFAULT: u64 = 600_000;

/// The socket beside the usual one at which the worker takes the answer to [`ToSupervisor::Extract`].
pub const EXTRACT_SOCKET: &str = "out";

/// From the worker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ToSupervisor {
    /// The first frame of every connection.
    Hello(WorkerHello),
    /// Starts a command. The answer is `Started` or `CannotStart`. The worker may repeat it, and gets the same answer.
    Start(StartCommand),
    /// Everything below these offsets is on the worker's disk. There is no answer.
    Acked(Acked),
    /// P18: extends the command's lease. There is no answer. It is ignored if the command has ended or is being ended,
    /// and if the time is earlier than the present one.
    Extend(Extend),
    /// Sends TERM to every process now, and KILL after the grace. The only answer is `Exited`. It is ignored if that
    /// command does not run any more. A second stop may shorten the grace, and never lengthens it.
    Stop(Stop),
    /// Announces a tar. The answer is `Injected` after its end, or `InjectFailed` as soon as it fails.
    Inject(Inject),
    /// A piece of the tar, cut anywhere. After a failure the rest is ignored.
    InjectData(Vec<u8>),
    /// The tar has ended. If the worker could not read all of it, the tar lacks its end mark, and fails.
    InjectEnd,
    /// Packs files while no command runs. The supervisor connects to [`EXTRACT_SOCKET`], and sends the tar in chunks
    /// (`length u32 LE | bytes`), an empty chunk, and an [`Extracted`](crate::extraction::Extracted) as JSON.
    Extract(Extract),
    /// Removes all that a command left behind, except its files. The answer is `Cleaned`.
    Clean(Clean),
    /// Kills everything and exits at once. The answer is the end of the connection. It is also accepted before a hello:
    /// a worker uses it to give up a container whose supervisor has another version.
    End,
}

/// From the supervisor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FromSupervisor {
    /// The first frame of every connection.
    Hello(SupervisorHello),
    /// The command's program runs. A supervisor with a key repeats this every second.
    Started(Started),
    /// The command did not start, and nothing of it runs.
    CannotStart(CannotStart),
    /// A piece of output, at most [`OUTPUT_BYTES_MAX`] long. Each stream is in order.
    Output(Output),
    /// The command has ended. Nothing else runs in the container, and all output was sent before this.
    Exited(Exited),
    /// The tar is unpacked.
    Injected,
    /// The tar is not unpacked, or only a part of it.
    InjectFailed(InjectFailed),
    /// Nothing runs any more, and what could be removed is removed.
    Cleaned(Cleaned),
}

/// [`ToSupervisor::Hello`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerHello {
    /// [`VERSION`].
    pub version: u32,
    /// How long the supervisor lives on without a worker (P17).
    pub orphan_ms: u64,
}

/// [`ToSupervisor::Start`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartCommand {
    /// The attempt's fence. At most 255 bytes.
    pub id: String,
    /// The program and its arguments. A program without a `/` is looked up in the `PATH` of `env`.
    pub argv: Vec<String>,
    /// The whole environment, the image's and the step's. A missing `PATH`, `HOME` or `HOSTNAME` is added as Docker
    /// does. Of two variables with one name the last one counts.
    pub env: Vec<(String, String)>,
    /// `None`: `/`. It is made if it is missing, and then belongs to the user.
    #[serde(default)]
    pub workdir: Option<String>,
    /// `name|uid[:group|gid]`, looked up in the container's own tables. `None` or empty: root.
    #[serde(default)]
    pub user: Option<String>,
    /// P17: the supervisor kills the command after this time: the step's timeout, its grace, and some more.
    pub limit_ms: u64,
    /// P18: until when it may run, unless the lease is [extended](ToSupervisor::Extend). After that time the command
    /// does not start.
    #[serde(default)]
    pub lease: Option<Lease>,
    /// The VOLUMEs that the image declares, see [`Clean`]. They are looked at before the first command runs: later
    /// nobody could tell what the image put there.
    #[serde(default)]
    pub volumes: Vec<String>,
    /// They are masked in its output.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub secrets: Vec<Secret>,
    /// Whether it gets an empty file at [`VALUES_PATH`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub values: bool,
    /// Whether it gets an empty file at [`SUMMARY_PATH`]. A supervisor of 0.1.0 ignores this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub summary: bool,
    /// What it finds at [`ROW_PATH`]. An older supervisor would ignore this, and gets no row: a parked container serves
    /// only its own run, all of whose steps ran on workers that know rows (P28).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub row: Option<String>,
    /// They are locked while it runs. If one is in use, the answer is [`Fault::Busy`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub caches: Vec<CacheMount>,
    /// Where the container that its files come from had mounts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unmounted: Vec<String>,
    /// What the supervisor enforces and offers. Only one that says `guards` in its hello may get any.
    #[serde(default, skip_serializing_if = "Guards::is_empty")]
    pub guards: Guards,
}

impl StartCommand {
    /// Whether only a supervisor that says `provides` in its hello may get it: an older one would ignore a part.
    pub fn needs_provision(&self) -> bool {
        self.values || !self.secrets.is_empty() || !self.caches.is_empty()
    }
}

/// [`StartCommand::lease`], for commands of exclusive steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// When nothing of the command may run any more, in ms of the host's `CLOCK_BOOTTIME`. This is a time and not a
    /// duration, because a frame may wait for as long as its reader is stopped.
    pub dead_by_ms: u64,
    /// From TERM to KILL. KILL comes at `dead_by_ms`.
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
    /// Of standard output.
    pub stdout: u64,
    /// Of standard error.
    pub stderr: u64,
}

/// [`ToSupervisor::Acked`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acked {
    /// The command's id. It is ignored for any other command.
    pub id: String,
    /// The first byte of each stream that may still be asked for.
    pub upto: Offsets,
}

/// [`ToSupervisor::Extend`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extend {
    /// Which command.
    pub id: String,
    /// As [`Lease::dead_by_ms`].
    pub dead_by_ms: u64,
}

/// [`ToSupervisor::Stop`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stop {
    /// Which command.
    pub id: String,
    /// From TERM to KILL; 0 means KILL at once.
    pub grace_ms: u64,
}

/// [`ToSupervisor::Inject`]: an uncompressed tar, whose entries are unpacked by the rules of
/// [`injection`](crate::injection).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inject {
    /// Absolute. Missing directories are made.
    pub target: String,
    /// The owner of the files, and of directories that are made for them; as [`StartCommand::user`].
    #[serde(default)]
    pub user: Option<String>,
}

/// [`ToSupervisor::Clean`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clean {
    /// The image's declared VOLUMEs, as in [`StartCommand`].
    pub volumes: Vec<String>,
    /// Absolute paths of files that may be sockets. A commit does not keep sockets, so they are removed. `None`: the
    /// supervisor searches the root file system for them.
    #[serde(default)]
    pub sockets: Option<Vec<String>>,
    /// Changes of files that are undone too.
    #[serde(default, skip_serializing_if = "Undo::is_empty")]
    pub undo: Undo,
}

/// [`FromSupervisor::Hello`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "each release adds what it provides")]
pub struct SupervisorHello {
    /// [`VERSION`].
    pub version: u32,
    /// Its own process id as it sees it. It is 1, or this is no container.
    pub pid: u32,
    /// The command that runs here, or ran last.
    pub state: CommandState,
    /// Whether a `Start` is allowed: no command has run since the container's start, or since the last `Clean` that
    /// worked.
    pub clean: bool,
    /// Whether it knows `Extract`, and a command's secrets, values and caches. That of 0.1.0 does not.
    #[serde(default)]
    pub provides: bool,
    /// Whether it knows a command's [`Guards`].
    #[serde(default)]
    pub guards: bool,
    /// Whether it has a table of processes, and so can be a [sandbox](Guards::sandbox).
    #[serde(default)]
    pub sandboxes: bool,
}

/// [`SupervisorHello::state`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "snake_case")]
pub enum CommandState {
    /// No command since the container's start, or since it was cleaned.
    Idle,
    /// A command runs, or the end of its output is not read yet.
    Running(Progress),
    /// A command has ended. Kept until the next `Clean` or `End`.
    Ended(Ended),
    /// The last command did not start. Kept until the next `Start`.
    CannotStart(CannotStart),
}

/// How far a command is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// Its fence.
    pub id: String,
    /// Of its first process, in the container.
    pub pid: u32,
    /// How long it has run. The time that the host slept counts (`CLOCK_BOOTTIME`).
    pub ran_ms: u64,
    /// The first bytes that are still here. Sending begins there.
    pub from: Offsets,
    /// How much output was read so far.
    pub have: Offsets,
}

/// A command that has ended. Some of its output may not be acknowledged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ended {
    /// Its progress at the end.
    pub progress: Progress,
    /// How it ended, as in `Exited`.
    pub exit: Exit,
}

/// [`FromSupervisor::Started`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Started {
    /// Its fence.
    pub id: String,
    /// Of its first process, in the container.
    pub pid: u32,
}

/// [`FromSupervisor::CannotStart`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CannotStart {
    /// Its fence.
    pub id: String,
    /// The exit code that a shell would give: 127 for a missing program, 126 for one that cannot be executed. `None`
    /// where a shell has none (an unknown user, a bad working directory), and where it is not the command's fault.
    pub exit: Option<u8>,
    /// For people.
    pub reason: String,
    /// Whose fault it is.
    #[serde(rename = "whose")]
    pub fault: Fault,
}

/// [`FromSupervisor::Output`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Output {
    /// Its command's fence.
    pub id: String,
    /// Which stream.
    pub stream: Stream,
    /// When it was read, in milliseconds since 1970.
    pub at_ms: u64,
    /// The first byte's offset in the stream.
    pub offset: u64,
    /// Never empty.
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

/// [`FromSupervisor::Exited`]. It is not acknowledged: a `Clean` or `End` means that the worker has it on disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exited {
    /// Its fence.
    pub id: String,
    /// How.
    pub exit: Exit,
}

/// How a command ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exit {
    /// The status of its first process, as the kernel reported it.
    pub status: Status,
    /// Whether the kernel killed a process here for lack of memory while the command ran, and the command did not exit
    /// with 0.
    pub oom_killed: bool,
    /// From its start to the end of its first process, however late its output is read. It counts as
    /// [`Progress::ran_ms`].
    pub ran_ms: u64,
    /// What it and all that it started used.
    pub usage: Usage,
    /// How much it wrote.
    pub offsets: Offsets,
    /// Who ended it.
    pub by: EndedBy,
    /// Whether the file at [`SUMMARY_PATH`] has content. So most steps cost no [`ToSupervisor::Extract`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub wrote_summary: bool,
    /// The limits that it hit.
    #[serde(default)]
    pub hit: Hit,
}

/// As `wait(2)` reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Status {
    /// It exited with this code.
    Code(u8),
    /// This signal ended it.
    Signal(u8),
}

impl Status {
    /// One number for both, as a shell reports it: `128 + n` for a signal.
    pub fn code(self) -> u8 {
        match self {
            Self::Code(code) => code,
            Self::Signal(signal) => 128_u8.saturating_add(signal),
        }
    }
}

/// What the kernel counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// Processor time in user mode.
    pub user_ms: u64,
    /// Processor time in the kernel.
    pub system_ms: u64,
    /// The largest resident size of any of its processes.
    pub max_rss_bytes: u64,
    /// The most that was seen in use in the container, without the page cache. `None` without a memory cgroup.
    #[serde(default)]
    pub peak_memory_bytes: Option<u64>,
}

/// Why a command ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EndedBy {
    /// It ended by itself.
    Itself,
    /// A `Stop` ended it.
    Stopped,
    /// [`StartCommand::limit_ms`] passed (P17).
    Limit,
    /// [`StartCommand::lease`] ended, or was about to (P18).
    Lease,
}

/// [`FromSupervisor::InjectFailed`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InjectFailed {
    /// For people.
    pub reason: String,
    /// Whose fault it is.
    #[serde(rename = "whose")]
    pub fault: Fault,
}

/// Whose fault a failure is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fault {
    /// The input's: it is no whole tar.
    Input,
    /// The request's: an entry that leads out of the target, or a program that does not exist.
    #[serde(rename = "refused")]
    Request,
    /// The container's: its disk or process table is full, or something else runs there.
    #[serde(rename = "io")]
    Container,
    /// Nobody's: another command has one of its caches. The reason is that cache's path.
    Busy,
}

/// [`FromSupervisor::Cleaned`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cleaned {
    /// Why no other command may run in this container; `None` if one may.
    pub unfit: Option<String>,
    /// What a commit would run into, if the root file system was searched ([`Clean::sockets`]).
    #[serde(default)]
    pub contents: Option<Contents>,
    /// The change time of `/`, by which the worker recognises the container's upper directory. `None` from supervisors that
    /// ignore [`Clean::undo`].
    #[serde(default)]
    pub root_changed: Option<FileTime>,
}
