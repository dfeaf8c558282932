//! Forwards bytes in both directions between two non-blocking sockets.

use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};

use rustix::event::PollFlags;
use rustix::io::Errno;
use rustix::net::{RecvFlags, SendFlags, Shutdown, recv, send, shutdown};

/// The most reads in one direction per loop iteration. It is large enough to make the cost of polling negligible, and
/// small enough not to delay the command's output.
const READS_MAX: usize = 16;

pub(crate) struct Relay([Side; 2]);

/// One socket, and the bytes that are waiting to be written to it.
struct Side {
    socket: OwnedFd,
    unsent: Vec<u8>,
    /// Whether the other socket has sent its last byte.
    is_complete: bool,
}

impl Relay {
    /// Creates a relay. `greeting` is sent to the first socket before any relayed bytes.
    pub(crate) fn new(first: OwnedFd, second: OwnedFd, greeting: Vec<u8>) -> Self {
        let side = |socket, unsent| Side { socket, unsent, is_complete: false };
        Self([side(first, greeting), side(second, Vec::new())])
    }

    /// The relay's sockets, each with the events to poll for.
    pub(crate) fn interest(&self) -> impl Iterator<Item = (BorrowedFd<'_>, PollFlags)> {
        let [a, b] = &self.0;
        [(a, b), (b, a)].into_iter().filter_map(|(own, other)| {
            let mut flags = PollFlags::empty();
            flags.set(PollFlags::IN, other.unsent.is_empty() && !other.is_complete);
            flags.set(PollFlags::OUT, !own.unsent.is_empty());
            // Do not poll a socket that we are not waiting for. Its hang-up would wake the loop again and again.
            (!flags.is_empty()).then(|| (own.socket.as_fd(), flags))
        })
    }

    /// Forwards the available bytes in both directions. Returns whether the relay is still open.
    pub(crate) fn advance(&mut self, scratch: &mut [u8]) -> bool {
        let [a, b] = &mut self.0;
        pass(a, b, scratch).and_then(|()| pass(b, a, scratch)).is_ok() && !(a.is_complete && b.is_complete)
    }
}

/// Forwards as many bytes from `from` to `to` as possible without blocking.
fn pass(from: &Side, to: &mut Side, scratch: &mut [u8]) -> rustix::io::Result<()> {
    if !to.unsent.is_empty() {
        to.unsent = to.unsent.split_off(send_some(&to.socket, &to.unsent)?);
    }
    for _ in 0..READS_MAX {
        if to.is_complete || !to.unsent.is_empty() {
            break;
        }
        match recv(&from.socket, &mut *scratch, RecvFlags::empty()) {
            Ok((0, _)) => {
                to.is_complete = true;
                // Ignore a failed shutdown. The peer may already have closed the socket, and its response must still be
                // read and forwarded.
                let _ = shutdown(&to.socket, Shutdown::Write);
            }
            Ok((read, _)) => to.unsent = scratch[send_some(&to.socket, &scratch[..read])?..read].to_vec(),
            Err(Errno::AGAIN | Errno::INTR) => break,
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

fn send_some(socket: &OwnedFd, bytes: &[u8]) -> rustix::io::Result<usize> {
    match send(socket, bytes, SendFlags::NOSIGNAL) {
        Err(Errno::AGAIN | Errno::INTR) => Ok(0),
        // The peer has stopped reading, so discard these bytes without an error. The data that the peer sent earlier
        // must still be delivered.
        Err(Errno::PIPE) => Ok(bytes.len()),
        sent => sent,
    }
}
