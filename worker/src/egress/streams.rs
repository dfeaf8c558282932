//! Copies bytes between a step and a host, and passes on how each side has ended.
//!
//! INVARIANT: only `shutdown` ends a connection regularly. A connection that is dropped without it is reset, so that a
//! part of a message never looks complete.

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use rustix::net::sockopt::set_socket_linger;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf, split};
use tokio::net::TcpStream;
use tokio::sync::oneshot;

/// The buffer size for each direction of a connection.
pub(super) const BUFFER_BYTES: usize = 64 * 1024;

/// A bidirectional byte stream.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Forwards both directions until they have ended. After an error, the caller must reset the step's connection.
///
/// `after_upload` is called when the step has sent all. If its future ends, the step has stopped listening too.
pub(super) async fn splice<F: Future>(
    from_step: impl AsyncRead + Unpin,
    to_step: impl AsyncWrite + Unpin,
    host: impl Stream,
    after_upload: impl FnOnce() -> F,
) -> io::Result<()> {
    let (from_host, to_host) = split(host);
    let was_reset = &WasReset::default();
    let (uploaded, upload_end) = oneshot::channel();
    let upload = async {
        let is_whole = copy(from_step, to_host, was_reset).await?;
        let _ = uploaded.send(after_upload());
        Ok(is_whole)
    };
    let download = async {
        let abandoned = async { Some(upload_end.await.ok()?.await) };
        tokio::select! {
            is_whole = copy(from_host, to_step, was_reset) => is_whole,
            Some(_) = abandoned => Ok(false),
        }
    };
    if tokio::try_join!(upload, download)? == (true, true) { Ok(()) } else { Err(io::ErrorKind::BrokenPipe.into()) }
}

/// Returns whether everything was forwarded. A failed write is no error, so that the other direction can finish.
async fn copy(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    was_reset: &WasReset,
) -> io::Result<bool> {
    let mut buffer = Vec::with_capacity(BUFFER_BYTES);
    while from.read_buf(&mut buffer).await? > 0 {
        if let Err(error) = send(&mut to, &buffer).await {
            was_reset.note(&error);
            return Ok(false);
        }
        buffer.clear();
    }
    Ok(was_reset.check().is_ok() && to.shutdown().await.is_ok())
}

pub(super) async fn send(to: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    to.write_all(bytes).await?;
    to.flush().await
}

/// The kernel reports a reset only once. After a write has got that error, a read sees a regular end.
#[derive(Default)]
pub(super) struct WasReset(AtomicBool);

impl WasReset {
    pub(super) fn note(&self, of_write: &io::Error) {
        self.0.fetch_or(of_write.kind() == io::ErrorKind::ConnectionReset, Ordering::Relaxed);
    }

    pub(super) fn check(&self) -> io::Result<()> {
        if self.0.load(Ordering::Relaxed) { Err(io::ErrorKind::ConnectionReset.into()) } else { Ok(()) }
    }
}

/// A TCP connection that is reset if it is dropped without a `shutdown`.
pub(super) struct Resetting(TcpStream);

impl Resetting {
    pub(super) fn new(stream: TcpStream) -> io::Result<Self> {
        set_socket_linger(&stream, Some(Duration::ZERO))?;
        Ok(Self(stream))
    }
}

impl AsyncRead for Resetting {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Resetting {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // The kernel goes on sending, even if the step ends now.
        set_socket_linger(&self.0, None)?;
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
