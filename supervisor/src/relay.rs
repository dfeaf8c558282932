//! Passes bytes between two sockets that do not block, in both directions.

use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};

use rustix::event::PollFlags;
use rustix::io::Errno;
use rustix::net::{RecvFlags, SendFlags, Shutdown, recv, send, shutdown};

/// Reads of one direction in one turn: enough that the poll does not count, and the command's output does not wait.
const READS_MAX: usize = 16;

pub(crate) struct Relay([Side; 2]);

/// One socket, and what is on its way to it.
struct Side {
    socket: OwnedFd,
    unsent: Vec<u8>,
    /// Whether the other socket has sent its last byte.
    is_complete: bool,
}

impl Relay {
    /// The first socket gets `greeting` before all else.
    pub(crate) fn new(first: OwnedFd, second: OwnedFd, greeting: Vec<u8>) -> Self {
        let side = |socket, unsent| Side { socket, unsent, is_complete: false };
        Self([side(first, greeting), side(second, Vec::new())])
    }

    /// What to poll for.
    pub(crate) fn interest(&self) -> impl Iterator<Item = (BorrowedFd<'_>, PollFlags)> {
        let [a, b] = &self.0;
        [(a, b), (b, a)].into_iter().filter_map(|(own, other)| {
            let mut flags = PollFlags::empty();
            flags.set(PollFlags::IN, other.unsent.is_empty() && !other.is_complete);
            flags.set(PollFlags::OUT, !own.unsent.is_empty());
            // The end of one that is not waited for would wake the loop again and again.
            (!flags.is_empty()).then(|| (own.socket.as_fd(), flags))
        })
    }

    /// Returns whether it is still open.
    pub(crate) fn advance(&mut self, scratch: &mut [u8]) -> bool {
        let [a, b] = &mut self.0;
        pass(a, b, scratch).and_then(|()| pass(b, a, scratch)).is_ok() && !(a.is_complete && b.is_complete)
    }
}

/// Moves what can be moved without waiting.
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
                // It may be closed already, with an answer that is still to be read.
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
        // Nobody reads there any more. What it has sent before must still arrive.
        Err(Errno::PIPE) => Ok(bytes.len()),
        sent => sent,
    }
}
