//! The sockets on which a worker waits for a command's traffic. Fake commands make no connections, so none arrives.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::future::BoxFuture;
use longshore_engine::{Connections, Inward, Routed};
use tokio::net::{TcpListener, UdpSocket, UnixListener, UnixStream};

pub(crate) async fn listen() -> io::Result<Connections> {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    // An abstract name leaves no file behind.
    let name = format!("\0longshore-fake-engine-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
    let any_port = (Ipv4Addr::LOCALHOST, 0);
    let routed = Routed { connections: TcpListener::bind(any_port).await?, queries: UdpSocket::bind(any_port).await? };
    Ok(Connections { proxy: UnixListener::bind(name)?, routed: Ok(routed), inward: Arc::new(NoServers) })
}

struct NoServers;

impl Inward for NoServers {
    fn connect(&self, _: String, _: u16) -> BoxFuture<'_, io::Result<Option<UnixStream>>> {
        Box::pin(std::future::ready(Ok(None)))
    }
}
