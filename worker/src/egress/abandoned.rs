//! Notices that a step has closed a connection, and not just its sending side. Otherwise a host that never answers
//! would use up the step's connections.

use std::future::pending;
use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use rustix::net::sockopt::{set_socket_keepalive, set_tcp_keepidle};
use tokio::io::Interest;
use tokio::net::{TcpStream, UnixStream};

/// The time between two probes. It can be short, because a probe never leaves the step's namespace.
const KEEPALIVE: Duration = Duration::from_secs(5);

/// Makes [`watch`] work for a TCP connection, where only a probe shows that the peer's socket is gone.
pub(super) fn probe(step: &TcpStream) -> io::Result<()> {
    set_socket_keepalive(step, true)?;
    Ok(set_tcp_keepidle(step, KEEPALIVE)?)
}

/// Returns a future that ends when nothing can be sent to the step any more. The future keeps the socket open.
pub(super) fn watch<S: AsFd>(step: &S) -> io::Result<impl Future<Output = ()> + use<S>> {
    // A second descriptor has its own readiness, so clearing that does not hold up a write. It is only polled, so its
    // type need not fit the socket. `AsyncFd` would need unsafe code.
    let socket = UnixStream::from_std(step.as_fd().try_clone_to_owned()?.into())?;
    Ok(async move {
        while let Ok(ready) = socket.ready(Interest::WRITABLE).await {
            if ready.is_write_closed() {
                return;
            }
            let _ = socket.try_io(Interest::WRITABLE, || Err::<(), _>(io::ErrorKind::WouldBlock.into()));
        }
        pending::<()>().await;
    })
}
