//! Forwards bytes in both directions between two non-blocking sockets.

use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};

use longshore_supervisor::network::frames::{self, HEADER_BYTES, PAYLOAD_BYTES_MAX};
use longshore_supervisor::network::reset::Reset;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, Result};
use rustix::net::{RecvFlags, SendFlags, Shutdown, recv, send, shutdown};

/// The most reads in one direction per loop iteration. It is large enough to make the cost of polling negligible, and
/// small enough not to delay the command's output.
const READS_MAX: usize = 16;

pub(crate) struct Relay {
    sides: [Side; 2],
    /// Set once the second socket is to be reset.
    reset: Option<Reset>,
}

/// One socket, and the bytes that are waiting to be written to it.
struct Side {
    socket: OwnedFd,
    /// Set if the socket carries frames.
    frames: Option<frames::Reader>,
    unsent: Vec<u8>,
    /// Whether the other socket has sent its last byte.
    is_complete: bool,
    /// Why the peer takes no more bytes.
    send_error: Option<Errno>,
    has_sent: bool,
}

impl Relay {
    /// Creates a relay. `greeting` is sent to the first socket before any relayed bytes.
    pub(crate) fn new(first: OwnedFd, second: OwnedFd, greeting: Vec<u8>) -> Self {
        let side = |socket, unsent| Side {
            socket,
            frames: None,
            unsent,
            is_complete: false,
            send_error: None,
            has_sent: false,
        };
        Self { sides: [side(first, greeting), side(second, Vec::new())], reset: None }
    }

    /// Like [`new`](Self::new), but exchanges [`frames`] with the worker, and so passes resets on too.
    pub(crate) fn framed(worker: OwnedFd, tcp: OwnedFd, greeting: Vec<u8>) -> Self {
        let mut relay = Self::new(worker, tcp, greeting);
        relay.sides[0].frames = Some(frames::Reader::default());
        relay
    }

    /// The relay's descriptors, each with the events to poll for.
    pub(crate) fn interest(&self) -> impl Iterator<Item = (BorrowedFd<'_>, PollFlags)> {
        let [a, b] = &self.sides;
        let sockets = [(a, b), (b, a)].into_iter().filter_map(|(own, other)| {
            let mut flags = PollFlags::empty();
            flags.set(PollFlags::IN, other.unsent.is_empty() && !other.is_complete);
            flags.set(PollFlags::OUT, !own.unsent.is_empty());
            // Do not poll a socket that we are not waiting for. Its hang-up would wake the loop again and again.
            (!flags.is_empty()).then(|| (own.socket.as_fd(), flags))
        });
        // A hang-up is reported without being asked for.
        let hang_up = self.is_half_closed().then(|| (b.socket.as_fd(), PollFlags::empty()));
        sockets.chain(hang_up).chain(self.reset.iter().map(|reset| reset.interest(b.socket.as_fd())))
    }

    /// Whether the TCP peer of a framed relay has sent all, and may or may not be waiting for the rest of an answer.
    fn is_half_closed(&self) -> bool {
        let [a, b] = &self.sides;
        a.frames.is_some() && a.has_all() && !b.is_complete
    }

    /// Forwards the available bytes in both directions. Returns whether the relay is still open.
    pub(crate) fn advance(&mut self, scratch: &mut [u8]) -> bool {
        let mut hang_up = [PollFd::new(&self.sides[1].socket, PollFlags::empty())];
        if self.is_half_closed() && poll(&mut hang_up, Some(&Timespec::default())) == Ok(1) {
            return false;
        }
        let [a, b] = &mut self.sides;
        let is_intact = pass(a, b, scratch).and_then(|()| pass(b, a, scratch)).is_ok();
        let is_finished = a.has_all() && b.has_all();
        if a.frames.is_none() {
            return is_intact && !is_finished;
        }
        let has_left = |own: &Side, other: &Side| own.send_error.is_some() && other.has_all();
        if self.reset.is_none() && is_intact && (is_finished || !(has_left(a, b) || has_left(b, a))) {
            return !is_finished;
        }
        // What the peer still sends is read and discarded, because it may not read before its write has returned.
        b.is_complete = true;
        !self.reset.get_or_insert_with(|| Reset::begin(&b.socket, b.has_sent)).is_due(&b.socket)
    }
}

/// Forwards as many bytes from `from` to `to` as possible without blocking. Fails if `from` was reset.
fn pass(from: &mut Side, to: &mut Side, scratch: &mut [u8]) -> Result<()> {
    if !to.unsent.is_empty() {
        let unsent = std::mem::take(&mut to.unsent);
        to.send(&unsent);
    }
    let room = scratch.len().min(HEADER_BYTES + PAYLOAD_BYTES_MAX);
    for _ in 0..READS_MAX {
        if to.is_complete || !to.unsent.is_empty() {
            break;
        }
        let read = match from.receive(&mut scratch[HEADER_BYTES..room]) {
            Err(Errno::AGAIN | Errno::INTR) => break,
            read => read?,
        };
        to.is_complete = read == 0;
        if to.frames.is_some() {
            scratch[..HEADER_BYTES].copy_from_slice(&frames::header(read));
            to.send(&scratch[..HEADER_BYTES + read]);
        } else if to.is_complete {
            // Ignore a failed shutdown. The peer may already have closed the socket, and its response must still be
            // read and forwarded.
            let _ = shutdown(&to.socket, Shutdown::Write);
        } else {
            to.send(&scratch[HEADER_BYTES..][..read]);
        }
    }
    Ok(())
}

impl Side {
    /// Whether all of the other socket's bytes, and their end, were written to this one.
    fn has_all(&self) -> bool {
        self.is_complete && self.unsent.is_empty()
    }

    fn receive(&mut self, buffer: &mut [u8]) -> Result<usize> {
        let receive = |buffer: &mut [u8]| recv(&self.socket, buffer, RecvFlags::empty()).map(|(read, _)| read);
        if let Some(frames) = &mut self.frames {
            return frames.read(buffer, receive);
        }
        match (receive(buffer)?, self.send_error) {
            // The kernel reports an error only once, and then a regular end.
            (0, Some(error)) if error != Errno::PIPE => Err(error),
            (read, _) => Ok(read),
        }
    }

    /// Keeps what cannot be sent yet.
    fn send(&mut self, bytes: &[u8]) {
        let sent = match send(&self.socket, bytes, SendFlags::NOSIGNAL) {
            Ok(sent) => sent,
            Err(Errno::AGAIN | Errno::INTR) => 0,
            // The peer has stopped reading, so discard these bytes. The data that the peer sent earlier must still be
            // delivered.
            Err(error) => {
                self.send_error.get_or_insert(error);
                bytes.len()
            }
        };
        self.has_sent = true;
        self.unsent = bytes[sent..].to_vec();
    }
}
