//! The connection to the worker. Each reconnect looks up the socket's path again, because binding a socket anew creates
//! a new file.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};

use longshore_supervisor::wire::{Decoder, FromSupervisor, ToSupervisor, WireError, encode};
use rustix::io::Errno;
use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketAddrUnix, SocketFlags, SocketType, connect, recv, send, socket_with,
};

use crate::clock;
use crate::key::Key;

/// The shortest retry interval. A restarting worker is back within a few hundred milliseconds.
const RETRY_MS_MIN: u64 = 20;
/// The longest retry interval. If no worker returns, the supervisor makes about a thousand cheap attempts before the
/// container ends as an orphan.
const RETRY_MS_MAX: u64 = 500;

/// The most output that is queued for the socket. Together with the socket's own buffer of about 200 KiB, this is
/// enough that neither side waits.
pub(crate) const AHEAD_BYTES_MAX: usize = 256 * 1024;

/// If this many bytes of responses are waiting for the worker to read them, the supervisor stops reading requests.
const ANSWERS_BYTES_MAX: usize = 1 << 20;

/// The size of the read buffer. It holds more than one frame of a tar, which has pieces of 64 KiB.
const READ_BYTES: usize = 128 * 1024;

/// Why a connection is closed. The supervisor then reconnects.
#[derive(Debug)]
pub(crate) enum Lost {
    /// The worker closed the connection, or has died.
    Closed,
    /// A message is not of this protocol, or came at the wrong time.
    Garbage,
}

impl From<WireError> for Lost {
    fn from(_: WireError) -> Self {
        Self::Garbage
    }
}

struct Connection {
    socket: OwnedFd,
    decoder: Decoder<ToSupervisor>,
    out: Vec<u8>,
    /// How much of `out` is sent.
    out_sent: usize,
    /// Whether the worker has sent a hello message with a matching protocol version.
    greeted: bool,
}

/// The connection to the worker, or the reconnect timer while there is no connection.
pub(crate) struct Link {
    path: PathBuf,
    pub(crate) key: Key,
    connection: Option<Connection>,
    retry_at_ms: u64,
    pause_ms: u64,
    scratch: Vec<u8>,
}

/// Connects a non-blocking socket, so that a listener that does not accept cannot block the supervisor.
pub(crate) fn connect_to(path: &Path) -> io::Result<OwnedFd> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)?;
    connect(&socket, &SocketAddrUnix::new(path)?)?;
    Ok(socket)
}

impl Link {
    pub(crate) fn new(path: PathBuf) -> io::Result<Self> {
        let key = Key::read(&path)?;
        let scratch = vec![0; READ_BYTES];
        Ok(Self { path, key, connection: None, retry_at_ms: 0, pause_ms: RETRY_MS_MIN, scratch })
    }

    /// The worker's socket.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// When to connect again; `None` while connected.
    pub(crate) fn retry_at_ms(&self) -> Option<u64> {
        self.connection.is_none().then_some(self.retry_at_ms)
    }

    /// Connects if it is time. Returns whether there is a new connection.
    pub(crate) fn connect(&mut self, now_ms: u64) -> bool {
        if self.connection.is_some() || now_ms < self.retry_at_ms {
            return false;
        }
        let Ok(socket) = connect_to(&self.path) else {
            self.schedule_retry();
            return false;
        };
        let decoder = Decoder::new();
        self.connection =
            Some(Connection { socket, decoder, out: self.key.bytes().to_vec(), out_sent: 0, greeted: false });
        true
    }

    fn schedule_retry(&mut self) {
        self.retry_at_ms = clock::boot_ms() + self.pause_ms;
        self.pause_ms = (self.pause_ms * 2).min(RETRY_MS_MAX);
    }

    /// Closes the connection, and schedules a reconnect.
    pub(crate) fn close(&mut self) {
        self.connection = None;
        self.schedule_retry();
    }

    pub(crate) fn is_greeted(&self) -> bool {
        self.connection.as_ref().is_some_and(|connection| connection.greeted)
    }

    /// Whether the supervisor has a key, which means that it runs under an alternative container runtime such as
    /// gVisor.
    pub(crate) fn has_key(&self) -> bool {
        !self.key.bytes().is_empty()
    }

    /// Records that the worker has sent its hello.
    pub(crate) fn greet(&mut self) {
        self.pause_ms = RETRY_MS_MIN;
        if let Some(connection) = &mut self.connection {
            connection.greeted = true;
        }
    }

    /// What to poll for: the socket, whether to read, whether to write.
    pub(crate) fn interest(&self) -> Option<(BorrowedFd<'_>, bool, bool)> {
        let connection = self.connection.as_ref()?;
        let waiting = connection.out.len() - connection.out_sent;
        Some((connection.socket.as_fd(), waiting < ANSWERS_BYTES_MAX, waiting > 0))
    }

    /// Whether the handshake is done and the send queue has room for more output.
    pub(crate) fn has_room(&self) -> bool {
        self.connection.as_ref().is_some_and(|c| c.greeted && c.out.len() - c.out_sent < AHEAD_BYTES_MAX)
    }

    /// The buffer to encode messages into.
    pub(crate) fn out(&mut self) -> Option<&mut Vec<u8>> {
        self.connection.as_mut().map(|connection| &mut connection.out)
    }

    /// Queues a message for the worker. If there is no connection, the message is dropped, because the hello message
    /// after the reconnect reports the same state.
    pub(crate) fn send(&mut self, message: &FromSupervisor) {
        if let Some(connection) = &mut self.connection {
            // Ignore the result, because encoding fails only for an oversized message. Error messages are the only long
            // fields, and they have already been truncated.
            let _ = encode(message, &mut connection.out);
        }
    }

    /// Writes as much as the socket takes.
    pub(crate) fn flush(&mut self) -> Result<(), Lost> {
        let Some(connection) = &mut self.connection else { return Ok(()) };
        while connection.out_sent < connection.out.len() {
            match send(&connection.socket, &connection.out[connection.out_sent..], SendFlags::NOSIGNAL) {
                Ok(sent) => connection.out_sent += sent,
                Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => break,
                Err(_) => return Err(Lost::Closed),
            }
        }
        if connection.out_sent == connection.out.len() {
            connection.out.clear();
            connection.out_sent = 0;
        } else if connection.out_sent >= AHEAD_BYTES_MAX {
            connection.out.drain(..connection.out_sent);
            connection.out_sent = 0;
        }
        Ok(())
    }

    /// Reads once from the socket, and returns whether any bytes arrived. [`Self::pop`] returns the decoded messages.
    pub(crate) fn read(&mut self) -> Result<bool, Lost> {
        let Some(connection) = &mut self.connection else { return Err(Lost::Closed) };
        match recv(&connection.socket, &mut self.scratch[..], RecvFlags::empty()) {
            Ok((_, 0)) => Err(Lost::Closed),
            Ok((_, read)) => {
                let _ = connection.decoder.push(&self.scratch[..read]); // `pop` takes the messages
                Ok(true)
            }
            Err(Errno::AGAIN | Errno::INTR) => Ok(false),
            Err(_) => Err(Lost::Closed),
        }
    }

    /// The next message that was read.
    pub(crate) fn pop(&mut self) -> Result<Option<ToSupervisor>, Lost> {
        let Some(connection) = &mut self.connection else { return Ok(None) };
        Ok(connection.decoder.pop().transpose()?)
    }
}
