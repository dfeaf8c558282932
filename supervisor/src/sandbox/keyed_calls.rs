//! Keeps the replies to [calls with an idempotency key](longshore_supervisor::calls::Call::Once).
//!
//! Such a call is served through a pair of sockets within the supervisor, so it goes on when its caller's connection
//! breaks. Every caller that brings the key gets a copy of the reply.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read as _};
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;

use longshore_supervisor::calls::{self, Cause, Reply};
use rustix::event::PollFlags;

use crate::sys::Ready;

/// How many replies are kept. A call is repeated as soon as its worker is back, so only the calls that ran beside it
/// can displace its reply, and a sandbox serves a quarter of this number at once.
const REPLIES_MAX: usize = 4096;

/// How much of the sandbox's memory the replies may take. Only a watcher's changes are large.
const BYTES_MAX: usize = 8 << 20;

#[derive(Default)]
pub(super) struct KeyedCalls {
    running: Vec<Running>,
    /// The keys and the frames of the finished calls, oldest first.
    replies: VecDeque<(u64, Vec<u8>)>,
    /// INVARIANT: the size of all frames in `replies`.
    bytes: usize,
}

struct Running {
    key: u64,
    socket: UnixStream,
    frames: Vec<u8>,
}

impl KeyedCalls {
    /// Returns the socket on which to serve the call, or `None` if the call has come before.
    pub(super) fn begin(&mut self, key: u64) -> io::Result<Option<OwnedFd>> {
        if self.running.iter().any(|it| it.key == key) || self.reply(key).is_some() {
            return Ok(None);
        }
        let (socket, served) = UnixStream::pair()?;
        socket.set_nonblocking(true)?;
        served.set_nonblocking(true)?;
        self.running.push(Running { key, socket, frames: Vec::new() });
        Ok(Some(served.into()))
    }

    pub(super) fn reply(&self, key: u64) -> Option<&[u8]> {
        self.replies.iter().rfind(|(known, _)| *known == key).map(|(_, frames)| frames.as_slice())
    }

    pub(super) fn interest(&self) -> impl Iterator<Item = (BorrowedFd<'_>, PollFlags)> {
        self.running.iter().map(|it| (it.socket.as_fd(), PollFlags::IN))
    }

    /// Collects replies. The oldest are dropped first, so that a new reply lasts until its callers are served.
    pub(super) fn advance(&mut self, ready: &Ready) {
        while (self.replies.len() > REPLIES_MAX || self.bytes > BYTES_MAX)
            && let Some((_, frames)) = self.replies.pop_front()
        {
            self.bytes -= frames.len();
        }
        let has_ended = |it: &mut Running| {
            ready.has(&it.socket)
                && !it.socket.read_to_end(&mut it.frames).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
        };
        for Running { key, mut frames, .. } in self.running.extract_if(.., has_ended) {
            if frames.is_empty() {
                let killed = Cause::Invalid.because("a command has killed the process that served the call");
                calls::message(&Reply::Failed(killed), &mut frames);
            }
            frames.shrink_to_fit();
            self.bytes += frames.len();
            self.replies.push_back((key, frames));
        }
    }
}
