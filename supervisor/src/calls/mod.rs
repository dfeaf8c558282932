//! The calls from a coordinator to a sandbox's supervisor, and the replies. The worker between them only forwards
//! bytes.
//!
//! Each call has a connection of its own, so a slow reader holds up no other. The supervisor keeps a few connections to
//! [`SOCKET`] open in advance, and the worker takes one for each call. A frame is `length u32 LE | kind u8 | payload`.
//!
//! ```text
//! caller                                   supervisor
//!    |-- Call ---------------------------------->|
//!    |<- Done | Failed | … ----------------------|   most calls
//!    |<- Started, (data | Gap)*, Ended ----------|   Start, Attach
//!    |<- Entry*, Done ---------------------------|   List
//!    |<- Entry, data*, Done ---------------------|   Read, Pack
//!    |<- Done;  -- bytes without frames ->; Done |   Unpack
//!    |<- Done;  -- bytes ->;  data*, Done -------|   Mirror
//!    |<- Done;  -- data*, empty data ->;  Entry -|   Write, WriteFrom
//!    |<- Done, then the inner call's reply ------|   Once
//!    |<- Done, then bytes without frames both ways   Port
//! ```

mod files;
mod health;
mod logged;
mod processes;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::{self, ErrorKind};

use serde::{Deserialize, Serialize};

pub use self::files::{Change, ChangeKind, Entry, EntryKind, FileAction, Place, Watch};
pub use self::logged::Logged;
pub use self::processes::{Ended, HISTORY_BYTES, Health, Listed, Program, Restart, Size, Start, Which};

/// The name of the socket for calls. It is in the same directory as the supervisor's main socket.
pub const SOCKET: &str = "call";

/// The maximum size of a payload. It fits the longest command line, and the largest piece of input in base64.
pub const PAYLOAD_BYTES_MAX: usize = 8 << 20;

/// A sandbox ends after this time unless a [`Call::Live`] has set its lifetime.
pub const UNCLAIMED_MS: u64 = 120_000;

/// This value in [`Start::env`] removes a variable. No variable can have it, so a supervisor before 0.5.0 refuses the
/// call, whereas it would ignore a new field.
pub const UNSET: &str = "\0";

/// What a frame holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A [`Call`] or a [`Reply`], in JSON.
    Message = 0,
    /// Standard output, what a terminal shows, or the bytes of a file.
    Data = 1,
    /// Standard error.
    Stderr = 2,
}

/// A request to a sandbox. It is sent as the first frame of a connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Call {
    /// Sets how long the sandbox runs from now on, and resumes it if it was paused.
    Live {
        /// After this time the sandbox ends or pauses, even without a worker.
        for_ms: u64,
        /// Whether the sandbox pauses instead of ending when `for_ms` has passed.
        pauses: bool,
        /// The defaults for the sandbox's commands.
        settings: Settings,
    },
    /// Stops all processes until the next `Live`. Calls about processes, files and ports fail meanwhile.
    Pause,
    /// Stops all processes for as long as this connection is open. Other calls wait meanwhile.
    Hold,
    /// Checks that the sandbox is running. The reply is `Done` unless the sandbox is paused.
    Ping,
    /// Asks for the sandbox's resource usage. The reply is `Usage`.
    Usage,
    /// Starts a process and streams its output. If the call is retried, it streams the existing process's output and
    /// does not start a second process.
    Start(Start),
    /// Streams the output of a process, which may have ended.
    Attach {
        /// The process to attach to.
        process: Which,
        /// The offset of the first byte to send, counted over both streams.
        from: u64,
    },
    /// Lists the running processes. The reply is `Processes`.
    Processes,
    /// Writes to a process's standard input. The reply comes once the process has accepted all of the data.
    Input {
        /// The process to write to.
        process: Which,
        /// The input, in base64.
        data: String,
    },
    /// Ends the standard input of a process that has no terminal.
    CloseInput(Which),
    /// Signals a process and all its descendants. For KILL, the reply comes when the process has ended.
    Signal(Which, u8),
    /// Signals a process without its descendants.
    SignalAlone {
        /// The process to signal.
        process: Which,
        /// The signal's number.
        signal: u8,
        /// If set, the call is [`Refused`](Cause::Refused) unless the process handles the signal. The kernel treats a
        /// container's process 1 that way.
        only_if_handled: bool,
    },
    /// Kills all of the container's processes. The sandbox stays.
    KillAll,
    /// Stops all commands and their descendants until `Thaw` or `KillAll`, as `docker pause` does. New commands wait,
    /// and other calls are served. The call fails unless the given process is running.
    Freeze(Which),
    /// Undoes `Freeze`.
    Thaw,
    /// Ends the sandbox like a command that exits with this code.
    Exit(u8),
    /// Changes the size of a process's terminal.
    Resize(Which, Size),
    /// A file operation. A separate process serves it, because a disk may be slow.
    File(Place, FileAction),
    /// Like `File`, but with the rights of the place's user instead of root's. New in 0.5.0.
    FileAsUser(Place, FileAction),
    /// Streams the changes in a directory. The reply is `Done`, followed by `Changes` until the connection ends.
    Watch(Watch),
    /// Creates a watcher, which collects a directory's changes until it is removed. The reply is `Watcher`.
    AddWatcher(Watch),
    /// Fetches the changes that a watcher has collected since the previous fetch. The reply is `Changes`.
    TakeChanges(u32),
    /// Ends a watcher.
    RemoveWatcher(u32),
    /// Connects to a port of the sandbox's loopback.
    Port(u16),
    /// Makes a call that has one reply and is not idempotent, unless a call with this key has come before. A supervisor
    /// before 0.5.0 refuses this call as [`Invalid`](Cause::Invalid), and does nothing.
    Once {
        /// A random idempotency key.
        key: u64,
        /// The call. It runs to its end even if the connection breaks.
        call: Box<Call>,
    },
}

/// The defaults for a sandbox's commands. Whatever is not set here comes from the image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// Environment variables that add to or override those of the image.
    pub env: BTreeMap<String, String>,
    /// The user that commands run as, in the form `name|uid[:group|gid]`.
    pub user: Option<String>,
    /// The working directory. If the image sets none either, it is the user's home directory.
    pub workdir: Option<String>,
    /// How many CPUs commands see. If this field is not set, or the supervisor is too old to know it, commands see all
    /// of the host's CPUs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub processors: Option<usize>,
    /// Whether commands start as under `docker exec`: in `/` if no directory is set, and without `USER` and `LOGNAME`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub like_docker: bool,
    /// The mounts that have copies of a project's files. Unless they have another owner than root, they go to the user.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub project_files: Vec<String>,
}

/// A reply from the supervisor, or from the worker on its behalf.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reply {
    /// The call succeeded.
    Done,
    /// The call failed, possibly after doing part of its work.
    Failed(Failure),
    /// Describes the process whose output follows.
    Started {
        /// The process id in the sandbox.
        pid: u32,
        /// Whether the process writes to a terminal.
        has_terminal: bool,
    },
    /// This many bytes of output are skipped, because they have been dropped from the buffer.
    Gap(u64),
    /// The process has ended, and all its output was sent.
    Ended(Ended),
    /// The running processes.
    Processes(Vec<Listed>),
    /// A file or a directory.
    Entry(Entry),
    /// The id of the watcher that [`Call::AddWatcher`] has created.
    Watcher(u32),
    /// File changes, in the order in which they happened.
    Changes(Vec<Change>),
    /// Samples of resource usage, oldest first. The last sample is current.
    Usage(Vec<Sample>),
    /// How many bytes the sandbox's changed files take on the disk.
    Written(u64),
    /// A snapshot was taken. The worker sends this reply, with the size of the snapshot's own layer.
    Committed(u64),
    /// What the container's image runs. The worker sends this reply.
    Program(Program),
}

/// What a sandbox used at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sample {
    /// The time of the sample, in ms since the Unix epoch.
    pub at_ms: u64,
    /// The CPU time used since the sandbox started.
    pub cpu_ms: u64,
    /// The memory in use, excluding the page cache.
    pub memory_bytes: u64,
    /// The used space on the disk that holds the sandbox's files. Other containers share that disk.
    pub disk_used_bytes: u64,
    /// The size of the disk that holds the sandbox's files.
    pub disk_bytes: u64,
}

/// Why a call failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{reason}")]
pub struct Failure {
    /// The machine-readable cause.
    pub cause: Cause,
    /// The human-readable explanation.
    pub reason: String,
}

/// The cause of a [`Failure`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// The request is invalid.
    Invalid,
    /// There is no such path, process or watcher.
    NotFound,
    /// The directory exists already.
    Exists,
    /// The user does not exist in the container.
    UnknownUser,
    /// The kernel denied permission for the operation.
    Denied,
    /// The disk is full.
    NoSpace,
    /// The sandbox has reached a limit, for example on its processes or watchers.
    TooMany,
    /// Nothing listens at the port, or handles the signal.
    Refused,
    /// The sandbox is paused.
    Paused,
    /// The worker does not have the sandbox, so the call has had no effect. The worker may be restarting.
    Gone,
    /// The sandbox has ended by its own doing, for example because it wrote more than its limit. The coordinator sends
    /// this cause.
    Ended,
    /// Anything else.
    #[serde(other)]
    Other,
}

impl Cause {
    /// A failure with this cause.
    pub fn because(self, reason: impl Into<String>) -> Failure {
        Failure { cause: self, reason: reason.into() }
    }
}

impl Failure {
    /// Builds a failure from a system error. `what` names the object that the error is about.
    pub fn of(what: impl Display, error: impl Into<io::Error>) -> Self {
        let error = error.into();
        let cause = match error.kind() {
            ErrorKind::NotFound => Cause::NotFound,
            ErrorKind::AlreadyExists => Cause::Exists,
            ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => Cause::Denied,
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::FileTooLarge => Cause::NoSpace,
            ErrorKind::WouldBlock => Cause::TooMany,
            ErrorKind::ConnectionRefused => Cause::Refused,
            ErrorKind::IsADirectory
            | ErrorKind::NotADirectory
            | ErrorKind::DirectoryNotEmpty
            | ErrorKind::InvalidFilename
            | ErrorKind::InvalidInput => Cause::Invalid,
            _ if error.raw_os_error() == Some(libc::ELOOP) => Cause::Invalid,
            _ => Cause::Other,
        };
        cause.because(format!("{what}: {error}"))
    }
}

/// Appends a frame.
pub fn frame(kind: Kind, payload: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(&u32::try_from(payload.len() + 1).unwrap_or(u32::MAX).to_le_bytes());
    out.push(kind as u8);
    out.extend_from_slice(payload);
}

/// Appends a frame with a message.
pub fn message(message: &impl Serialize, out: &mut Vec<u8>) {
    frame(Kind::Message, &serde_json::to_vec(message).expect("plain data"), out);
}

/// The kind of a frame and the length of its payload, from its first five bytes.
pub fn header([a, b, c, d, kind]: [u8; 5]) -> io::Result<(Kind, usize)> {
    let kind = [Kind::Message, Kind::Data, Kind::Stderr].get(usize::from(kind)).copied();
    let length = (u32::from_le_bytes([a, b, c, d]) as usize).checked_sub(1).filter(|it| *it <= PAYLOAD_BYTES_MAX);
    kind.zip(length).ok_or_else(|| io::Error::new(ErrorKind::InvalidData, "invalid or oversized call frame"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_says_what_follows_or_is_refused() {
        let mut out = Vec::new();
        frame(Kind::Stderr, b"abc", &mut out);
        assert_eq!(header(*out.first_chunk().unwrap()).unwrap(), (Kind::Stderr, 3));
        for wrong in [[0, 0, 0, 0, 0], [1, 0, 0, 0, 3], [2, 0, 128, 0, 0]] {
            assert!(header(wrong).is_err(), "{wrong:?}");
        }
    }
}
