//! One connection to a sandbox, with its call and its unsent replies.

use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};

use longshore_supervisor::calls::{self, Call, Cause, Failure, Reply};
use rustix::event::PollFlags;
use rustix::io::Errno;
use rustix::net::{RecvFlags, SendFlags, recv, send};

use super::processes::Processes;
use super::watcher::Watcher;

pub(super) struct Caller {
    pub(super) socket: OwnedFd,
    pub(super) stage: Stage,
    /// The part of the request that has been received so far. After its request, the caller sends nothing until it gets
    /// a reply.
    received: Vec<u8>,
    pub(super) unsent: Vec<u8>,
}

pub(super) enum Stage {
    /// The call has not arrived completely.
    Calling,
    /// The call has arrived but has not been handled yet. It may have to wait while the sandbox is stopped for a
    /// snapshot.
    Waiting(Box<Call>),
    /// The caller receives the output of a process, from this byte on.
    Following {
        key: u64,
        at: u64,
    },
    /// The caller's input is being written to a process whose standard input is currently full.
    Feeding {
        key: u64,
        rest: Vec<u8>,
    },
    /// The caller has killed a process that has not ended yet.
    Killing {
        key: u64,
    },
    /// The caller waits for the reply to the call with this idempotency key.
    Awaiting {
        key: u64,
    },
    Watching(Watcher),
    /// All processes stay stopped while the caller is connected.
    Holding,
    /// The connection is closed once all replies are sent.
    Answered,
}

impl Caller {
    pub(super) fn new(socket: OwnedFd, key: Vec<u8>) -> Self {
        Self { socket, stage: Stage::Calling, received: Vec::new(), unsent: key }
    }

    pub(super) fn is_spare(&self) -> bool {
        matches!(self.stage, Stage::Calling) && self.received.is_empty()
    }

    /// The descriptors to poll for this caller. The socket is always polled for reading, because that is how a
    /// disconnect is detected.
    pub(super) fn interest<'a>(
        &'a self,
        processes: &'a Processes,
    ) -> impl Iterator<Item = (BorrowedFd<'a>, PollFlags)> {
        let flags = if self.unsent.is_empty() { PollFlags::IN } else { PollFlags::IN | PollFlags::OUT };
        let other = match &self.stage {
            Stage::Feeding { key, .. } => processes.get(*key).and_then(|it| Some((it.input()?, PollFlags::OUT))),
            Stage::Watching(watcher) => Some((watcher.as_fd(), PollFlags::IN)),
            _ => None,
        };
        [(self.socket.as_fd(), flags)].into_iter().chain(other)
    }

    /// Reads once. Returns whether the caller is still connected.
    pub(super) fn receive(&mut self, scratch: &mut [u8]) -> bool {
        match recv(&self.socket, &mut *scratch, RecvFlags::empty()) {
            Ok((read @ 1.., _)) if matches!(self.stage, Stage::Calling) => {
                self.received.extend_from_slice(&scratch[..read]);
                self.parse();
                true
            }
            Err(Errno::AGAIN | Errno::INTR) => true,
            Ok(_) | Err(_) => false,
        }
    }

    fn parse(&mut self) {
        let Some((header, payload)) = self.received.split_first_chunk() else { return };
        let call = match calls::header(*header) {
            Ok((_, length)) if payload.len() < length => return,
            Ok(_) => serde_json::from_slice(payload).map_err(|error| error.to_string()),
            Err(error) => Err(error.to_string()),
        };
        self.received = Vec::new();
        match call {
            Ok(call) => self.stage = Stage::Waiting(call),
            Err(error) => {
                self.finish(Err(Cause::Invalid.because(format!("the sandbox cannot read the call: {error}"))));
            }
        }
    }

    pub(super) fn reply(&mut self, reply: &Reply) {
        calls::message(reply, &mut self.unsent);
    }

    /// Queues the last reply.
    pub(super) fn finish(&mut self, reply: Result<Reply, Failure>) {
        self.reply(&reply.unwrap_or_else(Reply::Failed));
        self.stage = Stage::Answered;
    }

    /// Sends as much queued data as possible without blocking. Returns whether the caller is still connected.
    pub(super) fn flush(&mut self) -> bool {
        while !self.unsent.is_empty() {
            match send(&self.socket, &self.unsent, SendFlags::NOSIGNAL) {
                Ok(sent) => drop(self.unsent.drain(..sent)),
                Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => return true,
                Err(_) => return false,
            }
        }
        !matches!(self.stage, Stage::Answered)
    }
}
