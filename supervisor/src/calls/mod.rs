//! What a coordinator asks of a sandbox's supervisor, and what that answers. The worker between them only passes bytes on.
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
//!    |<- Entry, data*, Done ---------------------|   Read
//!    |<- Done;  -- data*, empty data ->;  Entry -|   Write
//!    |<- Done, then bytes without frames both ways   Port
//! ```

mod files;
mod processes;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::{self, ErrorKind};

use serde::{Deserialize, Serialize};

pub use self::files::{Change, ChangeKind, Entry, EntryKind, FileAction, Place, Watch};
pub use self::processes::{Ended, HISTORY_BYTES, Listed, Size, Start, Which};

/// The socket beside the usual one.
pub const SOCKET: &str = "call";

/// Of a payload. It holds the longest command line, and the largest piece of input in base64.
pub const PAYLOAD_BYTES_MAX: usize = 8 << 20;

/// A sandbox that nobody has given a [time](Call::Live) ends after this.
pub const UNCLAIMED_MS: u64 = 120_000;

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

/// The first frame of a connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Call {
    /// Lets the sandbox run for so long from now on, also if it was paused.
    Live {
        /// Then it ends or pauses, also without a worker.
        for_ms: u64,
        /// Whether it pauses.
        pauses: bool,
        /// What its commands get.
        settings: Settings,
    },
    /// Stops all processes until the next `Live`. Calls about processes, files and ports fail meanwhile.
    Pause,
    /// Stops all processes for as long as this connection is open. Other calls wait meanwhile.
    Hold,
    /// Answered with `Done` unless it is paused.
    Ping,
    /// Answered with `Usage`.
    Usage,
    /// Starts a process and follows it. A repeat only follows it.
    Start(Start),
    /// Follows a process, which may have ended.
    Attach {
        /// Which.
        process: Which,
        /// The first byte, counted over both streams.
        from: u64,
    },
    /// Answered with `Processes`.
    Processes,
    /// Answered once the process has room for all of it.
    Input {
        /// Which.
        process: Which,
        /// In base64.
        data: String,
    },
    /// Ends the standard input of a process that has no terminal.
    CloseInput(Which),
    /// Signals a process and all that it has started. KILL is answered when it has ended.
    Signal(Which, u8),
    /// Changes the size of a process's terminal.
    Resize(Which, Size),
    /// Served by a process of its own, because a disk may be slow.
    File(Place, FileAction),
    /// Answered with `Done`, then with `Changes` until the connection ends.
    Watch(Watch),
    /// Answered with `Watcher`, which collects changes until it is removed.
    AddWatcher(Watch),
    /// Answered with the `Changes` since the last time.
    TakeChanges(u32),
    /// Ends a watcher.
    RemoveWatcher(u32),
    /// Connects to a port of the sandbox's loopback.
    Port(u16),
}

/// What commands get unless they say otherwise. What is not set is the image's.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// On top of the image's.
    pub env: BTreeMap<String, String>,
    /// `name|uid[:group|gid]`
    pub user: Option<String>,
    /// If the image has none either, the user's home.
    pub workdir: Option<String>,
    /// How many processors commands see. Without it, and with an older supervisor, they see all of the host's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub processors: Option<usize>,
}

/// From the supervisor, or from the worker in its place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reply {
    /// It has worked.
    Done,
    /// It has not, or not to its end.
    Failed(Failure),
    /// The process that is followed.
    Started {
        /// Its id in the sandbox.
        pid: u32,
        /// Whether its output is a terminal's.
        has_terminal: bool,
    },
    /// So many bytes of output are no longer kept.
    Gap(u64),
    /// The process has ended, and all its output was sent.
    Ended(Ended),
    /// Those that run.
    Processes(Vec<Listed>),
    /// A file or a directory.
    Entry(Entry),
    /// A watcher's number.
    Watcher(u32),
    /// In the order in which they happened.
    Changes(Vec<Change>),
    /// Oldest first; the last one is of now.
    Usage(Vec<Sample>),
    /// From the worker: the size of a snapshot's own layer.
    Committed(u64),
}

/// What a sandbox used at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sample {
    /// In ms since the Unix epoch.
    pub at_ms: u64,
    /// Processor time since its start.
    pub cpu_ms: u64,
    /// Without the page cache.
    pub memory_bytes: u64,
    /// Of the disk that its files are on, which it shares with others.
    pub disk_used_bytes: u64,
    /// The size of that disk.
    pub disk_bytes: u64,
}

/// Why a call failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{reason}")]
pub struct Failure {
    /// For programs.
    pub cause: Cause,
    /// For people.
    pub reason: String,
}

/// [`Failure::cause`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// The call is wrong.
    Invalid,
    /// There is no such path, process or watcher.
    NotFound,
    /// The directory exists already.
    Exists,
    /// The container's tables have no such user.
    UnknownUser,
    /// The kernel does not allow it.
    Denied,
    /// The disk is full.
    NoSpace,
    /// The sandbox has too many of something.
    TooMany,
    /// Nothing listens at the port.
    Refused,
    /// The sandbox is paused.
    Paused,
    /// The worker does not have the sandbox.
    Gone,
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
    /// The kernel's error about something.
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
    kind.zip(length).ok_or_else(|| io::Error::new(ErrorKind::InvalidData, "no frame of a call, or too long a one"))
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
