//! The proxy on the container's loopback. It only forwards bytes, over a separate socket to the worker for each
//! connection. The worker reads the request and allows or refuses it.

use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::os::fd::{AsFd as _, BorrowedFd};
use std::path::PathBuf;
use std::time::Duration;

use longshore_supervisor::network::frames::GREETING;
use longshore_supervisor::wire::PROXY_PORT;
use rustix::event::PollFlags;
use rustix::net::sockopt::{set_socket_keepalive, set_tcp_keepidle};

use crate::link;
use crate::relay::Relay;
use crate::sys::Ready;

/// The most concurrent connections through the proxy. Further connections wait. npm opens 15 for each host, uv 50. Each
/// connection may hold two read buffers, which count as the step's memory.
const CONNECTIONS_MAX: usize = 256;

/// Only a probe shows that a client has closed a connection, and not just its sending side.
const KEEPALIVE: Duration = Duration::from_secs(5);

pub(crate) struct Proxy {
    listener: TcpListener,
    worker: PathBuf,
    connections: Vec<Relay>,
}

impl Proxy {
    pub(crate) fn open(worker: PathBuf) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, PROXY_PORT))?;
        listener.set_nonblocking(true)?;
        Ok(Self { listener, worker, connections: Vec::new() })
    }

    /// Also forwards a connection that the worker has made to a server in this container.
    pub(crate) fn add(&mut self, relay: Relay) {
        self.connections.push(relay);
    }

    /// The proxy's sockets, each with the events to poll for.
    pub(crate) fn interest(&self) -> impl Iterator<Item = (BorrowedFd<'_>, PollFlags)> {
        let has_room = self.connections.len() < CONNECTIONS_MAX;
        let sockets = self.connections.iter().flat_map(Relay::interest);
        sockets.chain(has_room.then(|| (self.listener.as_fd(), PollFlags::IN)))
    }

    pub(crate) fn advance(&mut self, ready: &Ready, scratch: &mut [u8]) {
        self.connections.retain_mut(|relay| !ready.has_any(relay.interest()) || relay.advance(scratch));
        while ready.has(&self.listener)
            && self.connections.len() < CONNECTIONS_MAX
            && let Ok((client, _)) = self.listener.accept()
        {
            // Without probes, an abandoned connection only stays open for longer.
            let _ = set_socket_keepalive(&client, true).and_then(|()| set_tcp_keepidle(&client, KEEPALIVE));
            // If the worker cannot be reached, the client's connection is closed without an answer.
            if let (Ok(()), Ok(()), Ok(worker)) =
                (client.set_nonblocking(true), client.set_nodelay(true), link::connect_to(&self.worker))
            {
                self.connections.push(Relay::framed(worker, client.into(), vec![GREETING]));
            }
        }
    }
}
