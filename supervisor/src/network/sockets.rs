//! The sockets through which a worker configures a container's network namespace, and then serves it.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;

use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, listen, netlink, socket_with, sockopt};
use socket2::SockRef;

use super::rules::{self, LISTENER};
use super::{bridges, passing};

/// How many connections can wait for the worker. This is the kernel's default limit.
const BACKLOG: i32 = 4096;

/// The first byte of a request to the helper. An address follows.
const ROUTE: u8 = 0;
const UNROUTE: u8 = 1;
const ATTACH: u8 = 2;

/// New, non-blocking sockets of one network namespace.
#[derive(Debug)]
pub struct Sockets {
    routes: OwnedFd,
    filter: OwnedFd,
    connections: OwnedFd,
    queries: OwnedFd,
    namespace: OwnedFd,
}

/// A change to a namespace. Repeating it does no harm.
#[derive(Debug)]
pub enum Change {
    /// Leads outgoing connections and DNS queries to the [`Listeners`].
    Route,
    /// Leaves the namespace as the Engine made it.
    Unroute,
    /// Adds an interface with this address to a sandbox's network. The socket is from [`Sockets::into_hub`].
    Attach(Ipv4Addr, OwnedFd),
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
            namespace: File::open("/proc/self/ns/net")?.into(),
        })
    }

    /// What must be [passed](passing) to another process.
    pub fn descriptors(&self) -> [BorrowedFd<'_>; 5] {
        [&self.routes, &self.filter, &self.connections, &self.queries, &self.namespace].map(AsFd::as_fd)
    }

    /// Takes the descriptors that another process has passed.
    pub fn from_descriptors(descriptors: Vec<OwnedFd>) -> io::Result<Self> {
        let [routes, filter, connections, queries, namespace] =
            descriptors.try_into().map_err(|_| io::Error::other("the container's sockets did not arrive"))?;
        Ok(Self { routes, filter, connections, queries, namespace })
    }

    /// The socket through which a sandbox's bridges are made in this namespace.
    pub fn into_hub(self) -> OwnedFd {
        self.routes
    }

    /// Makes the routing apply to the containers of an Engine in this namespace too. This cannot be undone.
    pub fn route_nested(&self) -> io::Result<()> {
        rules::add_nested(&self.filter)
    }

    /// Changes the namespace, which needs `NET_ADMIN`. This blocks.
    pub fn apply(&self, change: &Change) -> io::Result<()> {
        match change {
            Change::Route => {
                SockRef::from(&self.connections).set_ip_transparent_v4(true)?;
                rules::add(&self.routes, &self.filter)
            }
            Change::Unroute => rules::remove(&self.routes, &self.filter),
            Change::Attach(address, hub) => bridges::attach(hub, &self.routes, &self.namespace, *address),
        }
    }

    /// Has a [helper](crate::overlay::helper::claim_router) change the namespace. This blocks.
    pub fn apply_by(&self, mut helper: UnixStream, change: &Change) -> io::Result<()> {
        let mut descriptors = self.descriptors().to_vec();
        let (kind, address) = match change {
            Change::Route => (ROUTE, [0; 4]),
            Change::Unroute => (UNROUTE, [0; 4]),
            Change::Attach(address, hub) => {
                descriptors.push(hub.as_fd());
                (ATTACH, address.octets())
            }
        };
        passing::send(&helper, &[&[kind][..], &address].concat(), &descriptors)?;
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
    let ([kind, address @ ..], mut descriptors) = passing::receive::<5>(&worker)?;
    let change = match kind {
        ROUTE => Change::Route,
        UNROUTE => Change::Unroute,
        _ => Change::Attach(address.into(), descriptors.pop().ok_or(io::ErrorKind::InvalidData)?),
    };
    let applied = Sockets::from_descriptors(descriptors)?.apply(&change);
    worker.write_all(&applied.err().map_or(0, |error| error.raw_os_error().unwrap_or(libc::EIO)).to_le_bytes())
}
