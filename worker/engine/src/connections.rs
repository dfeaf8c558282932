//! How the traffic of a container without a network reaches its worker.

use std::io;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio::net::{TcpListener, UdpSocket, UnixListener, UnixStream};

/// The worker's end of one command's network.
pub struct Connections {
    /// Receives the connections to the command's [proxy](crate::Provided::proxy).
    pub proxy: UnixListener,
    /// The traffic of programs that ignore the proxy, or the reason why they have no network.
    pub routed: Result<Routed, String>,
    /// Lets the proxy reach the command's own servers.
    pub inward: Arc<dyn Inward>,
}

/// Sockets in the container's network namespace.
pub struct Routed {
    /// Receives all outgoing TCP connections. Each has its destination as its local address.
    pub connections: TcpListener,
    /// Receives all DNS queries.
    pub queries: UdpSocket,
}

/// Makes connections into a container.
pub trait Inward: Send + Sync {
    /// Returns `None` unless `host` is an address of the container, or has one in its `/etc/hosts`.
    fn connect(&self, host: String, port: u16) -> BoxFuture<'_, io::Result<Option<UnixStream>>>;
}
