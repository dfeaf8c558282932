//! Forwards a connection that a step has made without the proxy.

use std::io;
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::time::Duration;

use rustix::net::sockopt::set_socket_linger;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, split};
use tokio::net::TcpStream;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::gate::Gate;
use super::requests::{self, BUFFER_BYTES};

/// `uploading` is dropped when all that the step has sent is forwarded.
pub(super) async fn forward(mut step: TcpStream, gate: Arc<Gate>, uploading: TaskTrackerToken) -> io::Result<()> {
    step.set_nodelay(true)?;
    let target = gate.target_at(step.local_addr()?);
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
    let (from_host, to_host) = split(upstream);
    let (from_step, to_step) = step.split();
    let upload = async {
        let _uploading = uploading;
        let is_whole = copy(from_step, to_host).await?;
        // The kernel goes on sending, even if the step ends now.
        set_socket_linger(&host, None)?;
        Ok(is_whole)
    };
    if tokio::try_join!(upload, copy(from_host, to_step))? == (true, true) {
        set_socket_linger(&step, None)?;
    }
    Ok(())
}

/// Returns `false` if the receiver has stopped reading. That is no error, because what it has sent must still arrive.
async fn copy(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) -> io::Result<bool> {
    let mut buffer = Vec::with_capacity(BUFFER_BYTES);
    while from.read_buf(&mut buffer).await? > 0 {
        if to.write_all(&buffer).await.is_err() {
            return Ok(false);
        }
        buffer.clear();
    }
    Ok(to.shutdown().await.is_ok())
}
