//! The sockets through which a worker configures a container's network namespace, and then serves it.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, UdpSocket};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;

use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, listen, netlink, socket_with, sockopt};
use socket2::SockRef;

use super::passing;
use super::rules::{self, LISTENER};

/// How many connections can wait for the worker. This is the kernel's default limit.
const BACKLOG: i32 = 4096;

/// New, non-blocking sockets of one network namespace.
#[derive(Debug)]
pub struct Sockets {
    routes: OwnedFd,
    filter: OwnedFd,
    connections: OwnedFd,
    queries: OwnedFd,
}

/// A change to a namespace. Repeating it does no harm.
#[derive(Clone, Copy, Debug)]
pub enum Change {
    /// Leads outgoing connections and DNS queries to the [`Listeners`].
    Route,
    /// Leaves the namespace as the Engine made it.
    Unroute,
}

/// The non-blocking sockets at which the traffic of a routed namespace arrives.
#[derive(Debug)]
pub struct Listeners {
    /// An accepted connection has its destination as its local address.
    pub connections: TcpListener,
    /// Receives DNS queries.
    pub queries: UdpSocket,
}

impl Sockets {
    /// Creates the sockets in this process's namespace, which needs no privileges.
    pub fn open() -> io::Result<Self> {
        let open =
            |family, kind, protocol| socket_with(family, kind, SocketFlags::CLOEXEC | SocketFlags::NONBLOCK, protocol);
        Ok(Self {
            routes: open(AddressFamily::NETLINK, SocketType::RAW, None)?,
            filter: open(AddressFamily::NETLINK, SocketType::RAW, Some(netlink::NETFILTER))?,
            connections: open(AddressFamily::INET, SocketType::STREAM, None)?,
            queries: open(AddressFamily::INET, SocketType::DGRAM, None)?,
        })
    }

    /// What must be [passed](passing) to another process.
    pub fn descriptors(&self) -> [BorrowedFd<'_>; 4] {
        [&self.routes, &self.filter, &self.connections, &self.queries].map(AsFd::as_fd)
    }

    /// Takes the descriptors that another process has passed.
    pub fn from_descriptors(descriptors: Vec<OwnedFd>) -> io::Result<Self> {
        let [routes, filter, connections, queries] =
            descriptors.try_into().map_err(|_| io::Error::other("the container's sockets did not arrive"))?;
        Ok(Self { routes, filter, connections, queries })
    }

    /// Changes the namespace, which needs `NET_ADMIN`. This blocks.
    pub fn apply(&self, change: Change) -> io::Result<()> {
        match change {
            Change::Route => {
                SockRef::from(&self.connections).set_ip_transparent_v4(true)?;
                rules::add(&self.routes, &self.filter)
            }
            Change::Unroute => rules::remove(&self.routes, &self.filter),
        }
    }

    /// Has a [helper](crate::overlay::viewer::claim_router) change the namespace. This blocks.
    pub fn apply_by(&self, mut helper: UnixStream, change: Change) -> io::Result<()> {
        passing::send(&helper, &[change as u8], &self.descriptors())?;
        let mut code = [0; 4];
        helper.read_exact(&mut code)?;
        match i32::from_le_bytes(code) {
            0 => Ok(()),
            code => Err(io::Error::from_raw_os_error(code)),
        }
    }

    /// Listens in a namespace that these sockets have routed.
    pub fn listen(self) -> io::Result<Listeners> {
        sockopt::set_socket_reuseaddr(&self.connections, true)?;
        bind(&self.connections, &LISTENER)?;
        listen(&self.connections, BACKLOG)?;
        bind(&self.queries, &LISTENER)?;
        Ok(Listeners { connections: self.connections.into(), queries: self.queries.into() })
    }
}

/// The helper's side of [`Sockets::apply_by`].
pub(crate) fn serve(mut worker: UnixStream) -> io::Result<()> {
    let ([change], descriptors) = passing::receive(&worker)?;
    let change = if change == Change::Route as u8 { Change::Route } else { Change::Unroute };
    let applied = Sockets::from_descriptors(descriptors)?.apply(change);
    worker.write_all(&applied.err().map_or(0, |error| error.raw_os_error().unwrap_or(libc::EIO)).to_le_bytes())
}
