//! Forwards a connection that a step has made without the proxy.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use longshore_supervisor::network::LISTENER;
use rustix::net::sockopt::{ip_original_dst, set_socket_keepalive, set_socket_linger, set_tcp_keepidle};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, Interest, split};
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::gate::Gate;
use super::requests::{self, BUFFER_BYTES};

/// Only a probe shows that a step has closed a connection, and not just its sending side. Without probes, a host that
/// never answers would use up the step's connections.
const KEEPALIVE: Duration = Duration::from_secs(5);

/// `uploading` is dropped when all that the step has sent is forwarded.
pub(super) async fn forward(mut step: TcpStream, gate: Arc<Gate>, uploading: TaskTrackerToken) -> io::Result<()> {
    step.set_nodelay(true)?;
    let target = gate.target_at(destination(&step)?);
    if !target.is_tunnel {
        requests::serve(step, Some(target), |target| gate.connect(target)).await;
        return Ok(());
    }
    // Every end but the regular one resets both connections, so that a part of a message never looks complete.
    set_socket_linger(&step, Some(Duration::ZERO))?;
    let Ok(upstream) = gate.connect(target.clone()).await else { return Ok(()) };
    let host = upstream.stream.as_fd().try_clone_to_owned()?;
    set_socket_linger(&host, Some(Duration::ZERO))?;
    let Ok(upstream) = requests::tunnel(&target, upstream).await else { return Ok(()) };
    set_socket_keepalive(&step, true)?;
    set_tcp_keepidle(&step, KEEPALIVE)?;
    let (from_host, to_host) = split(upstream);
    let (mut from_step, to_step) = step.split();
    let was_reset = &AtomicBool::new(false);
    let (uploaded, after_upload) = oneshot::channel();
    let upload = async {
        let _uploading = uploading;
        let is_whole = copy(&mut from_step, to_host, was_reset).await?;
        if is_whole {
            // The kernel goes on sending, even if the step ends now.
            set_socket_linger(&host, None)?;
        }
        let _ = uploaded.send(from_step);
        Ok(is_whole)
    };
    let download = async {
        let abandoned = async { after_upload.await.ok()?.ready(Interest::ERROR).await.ok() };
        tokio::select! {
            is_whole = copy(from_host, to_step, was_reset) => is_whole,
            Some(_) = abandoned => Ok(false),
        }
    };
    if tokio::try_join!(upload, download)? == (true, true) {
        set_socket_linger(&step, None)?;
    }
    Ok(())
}

/// The connections of a step's own containers arrive with a translated address.
fn destination(step: &TcpStream) -> io::Result<SocketAddr> {
    let address = step.local_addr()?;
    Ok(if address == LISTENER.into() { ip_original_dst(step).map_or(address, Into::into) } else { address })
}

/// Returns whether everything was forwarded. A failed write is no error, so that the other direction can finish.
async fn copy(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    was_reset: &AtomicBool,
) -> io::Result<bool> {
    let mut buffer = Vec::with_capacity(BUFFER_BYTES);
    while from.read_buf(&mut buffer).await? > 0 {
        if let Err(error) = to.write_all(&buffer).await {
            // The kernel reports a reset only once, so the other direction will see a regular end.
            was_reset.fetch_or(error.kind() == io::ErrorKind::ConnectionReset, Ordering::Relaxed);
            return Ok(false);
        }
        buffer.clear();
    }
    Ok(!was_reset.load(Ordering::Relaxed) && to.shutdown().await.is_ok())
}
