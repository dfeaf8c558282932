//! The proxy on the container's loopback. It only passes bytes on: each connection gets a socket of its own to the worker,
//! which reads the request and judges it.

use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::path::PathBuf;

use longshore_supervisor::wire::PROXY_PORT;
use rustix::event::PollFlags;
use rustix::io::Errno;
use rustix::net::{RecvFlags, SendFlags, Shutdown, recv, send, shutdown};

use crate::link;

/// Further ones wait. npm opens 15 for each host, uv 50. Each may hold two reads, which count as the step's memory.
const CONNECTIONS_MAX: usize = 256;

/// Reads of one direction in one turn: enough that the poll does not count, and the command's output does not wait.
const READS_MAX: usize = 16;

pub(crate) struct Proxy {
    listener: TcpListener,
    worker: PathBuf,
    connections: Vec<[Side; 2]>,
}

/// One socket of a connection, and what is on its way to it.
struct Side {
    socket: OwnedFd,
    unsent: Vec<u8>,
    /// Whether the other socket has sent its last byte.
    is_complete: bool,
}

impl Proxy {
    pub(crate) fn open(worker: PathBuf) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, PROXY_PORT))?;
        listener.set_nonblocking(true)?;
        Ok(Self { listener, worker, connections: Vec::new() })
    }

    /// What to poll for: each socket with the number that [`advance`](Self::advance) wants for it.
    pub(crate) fn interest(&self) -> impl Iterator<Item = (usize, BorrowedFd<'_>, PollFlags)> {
        let sides = self.connections.iter().enumerate().flat_map(|(at, [a, b])| [(at, a, b), (at, b, a)]);
        let sockets = sides.filter_map(|(at, own, other)| {
            let mut flags = PollFlags::empty();
            flags.set(PollFlags::IN, other.unsent.is_empty() && !other.is_complete);
            flags.set(PollFlags::OUT, !own.unsent.is_empty());
            // The end of one that is not waited for would wake the loop again and again.
            (!flags.is_empty()).then(|| (at, own.socket.as_fd(), flags))
        });
        let has_room = self.connections.len() < CONNECTIONS_MAX;
        sockets.chain(has_room.then(|| (usize::MAX, self.listener.as_fd(), PollFlags::IN)))
    }

    /// `ready` is in the order of [`interest`](Self::interest).
    pub(crate) fn advance(&mut self, ready: &[usize], scratch: &mut [u8]) {
        let mut at = 0;
        self.connections.retain_mut(|[a, b]| {
            at += 1;
            ready.binary_search(&(at - 1)).is_err()
                || (pass(a, b, scratch).and_then(|()| pass(b, a, scratch)).is_ok() && !(a.is_complete && b.is_complete))
        });
        while ready.last() == Some(&usize::MAX)
            && self.connections.len() < CONNECTIONS_MAX
            && let Ok((client, _)) = self.listener.accept()
        {
            // While the worker is away, the client sees its connection end.
            if let (Ok(()), Ok(()), Ok(worker)) =
                (client.set_nonblocking(true), client.set_nodelay(true), link::connect_to(&self.worker))
            {
                let side = |socket| Side { socket, unsent: Vec::new(), is_complete: false };
                self.connections.push([side(client.into()), side(worker)]);
            }
        }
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
