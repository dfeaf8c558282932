//! Forwards a connection that a step has made without the proxy.

use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use longshore_supervisor::network::LISTENER;
use longshore_supervisor::network::reset::Reset;
use rustix::net::sockopt::{ip_original_dst, set_socket_keepalive, set_socket_linger, set_tcp_keepidle};
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::net::tcp::ReadHalf;
use tokio::time::timeout;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::gate::Gate;
use super::proxy;
use super::streams::splice;
use super::target::Traffic;

/// Only a probe shows that a step has closed a connection, and not just its sending side. Without probes, a host that
/// never answers would use up the step's connections.
const KEEPALIVE: Duration = Duration::from_secs(5);

/// How long a step may take to read what came before a reset. A step that is blocked in a write never reads it.
const DRAIN_MAX: Duration = Duration::from_secs(5);

/// `uploading` is dropped when all that the step has sent is forwarded.
pub(super) async fn forward(mut step: TcpStream, gate: Arc<Gate>, uploading: TaskTrackerToken) -> io::Result<()> {
    step.set_nodelay(true)?;
    // Every end but the regular one resets the connection, also the end of this task.
    set_socket_linger(&step, Some(Duration::ZERO))?;
    let Err(error) = serve(&mut step, &gate, uploading).await else { return Ok(set_socket_linger(&step, None)?) };
    gate.note_unserved(&error);
    let mut reset = Reset::begin(&step, true);
    let wait = || if reset.is_due(&step) { Ok(()) } else { Err(io::ErrorKind::WouldBlock.into()) };
    timeout(DRAIN_MAX, step.async_io(Interest::WRITABLE, wait)).await?
}

async fn serve(step: &mut TcpStream, gate: &Gate, uploading: TaskTrackerToken) -> io::Result<()> {
    let target = gate.target_at(destination(step)?);
    if target.traffic != Traffic::Opaque {
        return proxy::serve(step, Some(target), |target| gate.connect(target)).await;
    }
    let host = gate.connect(target).await?.stream;
    set_socket_keepalive(&*step, true)?;
    set_tcp_keepidle(&*step, KEEPALIVE)?;
    let (from_step, to_step) = step.split();
    let after_upload = |from_step| {
        drop(uploading);
        abandoned(from_step)
    };
    splice(from_step, to_step, host, after_upload).await
}

async fn abandoned(from_step: ReadHalf<'_>) {
    if from_step.ready(Interest::ERROR).await.is_err() {
        pending::<()>().await;
    }
}

/// The connections of a step's own containers arrive with a translated address.
fn destination(step: &TcpStream) -> io::Result<SocketAddr> {
    let address = step.local_addr()?;
    Ok(if address == LISTENER.into() { ip_original_dst(step).map_or(address, Into::into) } else { address })
}
