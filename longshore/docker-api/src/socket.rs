//! A client's connection, with two workarounds for Docker's SDK for Python.

use std::fs::File;
use std::io;
use std::os::fd::AsFd as _;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::http::HeaderMap;
use axum::http::header::USER_AGENT;
use longshore_supervisor::network::passing;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::UnixStream;
use tokio::time::sleep;

/// The SDK gives up after a minute of silence by default, and some harnesses ask for less.
const SILENCE_MAX: Duration = Duration::from_secs(2);

pub(crate) fn is_sdk(headers: &HeaderMap) -> bool {
    headers.get(USER_AGENT).is_some_and(|it| it.as_bytes().starts_with(b"docker-sdk-python"))
}

#[derive(Clone)]
pub(crate) struct ClientSocket(Arc<Mutex<UnixStream>>);

impl ClientSocket {
    pub(crate) fn new(stream: UnixStream) -> Self {
        Self(Arc::new(Mutex::new(stream)))
    }

    /// Keeps the SDK waiting for a response that has not begun. It skips these interim responses.
    pub(crate) async fn reassure(&self) -> ! {
        loop {
            sleep(SILENCE_MAX).await;
            // A unix socket takes so few bytes whole or not at all.
            drop(self.0.lock().try_write(b"HTTP/1.1 100 Continue\r\n\r\n"));
        }
    }
}

impl AsyncRead for ClientSocket {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.lock()).poll_read(context, buffer)
    }
}

impl AsyncWrite for ClientSocket {
    /// The SDK loses any output that it reads together with the head of an upgrade. So that head is sent with a
    /// descriptor, which ends the receiver's read (see `unix(7)`), and which the kernel then discards.
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let mut stream = self.0.lock();
        if !(bytes.starts_with(b"HTTP/1.1 101") && bytes.ends_with(b"\r\n\r\n")) {
            return Pin::new(&mut *stream).poll_write(context, bytes);
        }
        let barrier = File::open("/dev/null")?;
        loop {
            ready!(stream.poll_write_ready(context))?;
            match stream.try_io(Interest::WRITABLE, || passing::send(&*stream, bytes, &[barrier.as_fd()])) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                sent => return Poll::Ready(sent.map(|()| bytes.len())),
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.lock()).poll_shutdown(context)
    }
}
