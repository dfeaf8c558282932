//! One connection to a supervisor: reads and writes frames.

use std::io;

use longshore_supervisor::wire::{self, Decoder, FromSupervisor, ToSupervisor, WireError};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};

/// The size of the read buffer, which holds one output frame with its header.
const READ_BYTES: usize = wire::OUTPUT_BYTES_MAX + 512;

/// While more bytes than this are queued, no more requests are accepted. It is enough that the chunks of a tar keep the
/// socket busy.
const WAITING_BYTES_MAX: usize = 256 * 1024;

/// A connection to a supervisor. Its read and write halves are separate, so that both can be used concurrently.
pub(super) struct Connection {
    incoming: Incoming,
    outgoing: Outgoing,
    /// Whether the supervisor has sent its hello. Before that nothing else is sent.
    pub(super) greeted: bool,
}

struct Incoming {
    socket: OwnedReadHalf,
    decoder: Decoder<FromSupervisor>,
    buffer: Box<[u8]>,
}

struct Outgoing {
    socket: OwnedWriteHalf,
    /// The frames to send. The first `written` bytes have already been sent.
    waiting: Vec<u8>,
    written: usize,
}

impl Connection {
    pub(super) fn new(stream: UnixStream) -> Self {
        let (read, write) = stream.into_split();
        let buffer = vec![0; READ_BYTES].into_boxed_slice();
        Self {
            incoming: Incoming { socket: read, decoder: Decoder::new(), buffer },
            outgoing: Outgoing { socket: write, waiting: Vec::new(), written: 0 },
            greeted: false,
        }
    }

    /// Queues a frame.
    pub(super) fn send(&mut self, message: &ToSupervisor) -> Result<(), WireError> {
        wire::encode(message, &mut self.outgoing.waiting)
    }

    /// Queues a piece of a tar.
    pub(super) fn send_data(&mut self, bytes: &[u8]) -> Result<(), WireError> {
        wire::encode_inject_data(bytes, &mut self.outgoing.waiting)
    }

    /// Whether everything was written.
    pub(super) fn is_idle(&self) -> bool {
        self.outgoing.waiting.is_empty()
    }

    /// Whether more may be queued.
    pub(super) fn has_room(&self) -> bool {
        self.outgoing.waiting.len() - self.outgoing.written < WAITING_BYTES_MAX
    }

    /// Reads (if `wants_more`) or writes, whichever is possible first, and returns the messages that were read. After
    /// an error, such as a frame that cannot be decoded, the connection is over. This method is cancel-safe.
    pub(super) async fn exchange(&mut self, wants_more: bool) -> io::Result<Vec<FromSupervisor>> {
        tokio::select! {
            received = self.incoming.receive(), if wants_more => received,
            sent = self.outgoing.send() => sent.map(|()| Vec::new()),
        }
    }
}

impl Incoming {
    async fn receive(&mut self) -> io::Result<Vec<FromSupervisor>> {
        let read = self.socket.read(&mut self.buffer).await?;
        if read == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.decoder.push(&self.buffer[..read]).collect::<Result<_, _>>().map_err(io::Error::other)
    }
}

impl Outgoing {
    /// Writes some of the queue. Waits forever if it is empty.
    async fn send(&mut self) -> io::Result<()> {
        if self.waiting.is_empty() {
            return std::future::pending().await;
        }
        self.written += self.socket.write(&self.waiting[self.written..]).await?;
        if self.written == self.waiting.len() {
            self.waiting.clear();
            self.written = 0;
        } else if self.written >= WAITING_BYTES_MAX {
            // Drop the bytes that were sent. If a tar arrives faster than it is unpacked, the buffer never empties, and
            // would otherwise keep the whole tar.
            self.waiting.drain(..self.written);
            self.written = 0;
        }
        Ok(())
    }
}
