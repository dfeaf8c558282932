//! Exposes one HTTP/2 stream of the connection between a worker and the leader as a socket.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use h2::client::ResponseFuture;
use h2::{RecvStream, SendStream};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A bidirectional byte stream. Dropping it makes the peer's reads and writes fail, and data that the peer has not read
/// yet may be lost.
pub struct Channel {
    receiver: Receiver,
    /// Bytes that have been received but not read yet.
    rest: Bytes,
    sender: SendStream<Bytes>,
}

enum Receiver {
    Awaited(ResponseFuture),
    Open(RecvStream),
}

impl Channel {
    pub(super) fn opened(response: ResponseFuture, sender: SendStream<Bytes>) -> Self {
        Self { receiver: Receiver::Awaited(response), rest: Bytes::new(), sender }
    }

    pub(super) fn accepted(receiver: RecvStream, sender: SendStream<Bytes>) -> Self {
        Self { receiver: Receiver::Open(receiver), rest: Bytes::new(), sender }
    }
}

impl AsyncRead for Channel {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, to: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { receiver, rest, .. } = &mut *self;
        while rest.is_empty() {
            match receiver {
                Receiver::Awaited(response) => {
                    *receiver = Receiver::Open(ready!(Pin::new(response).poll(context)).map_err(broken)?.into_body());
                }
                Receiver::Open(stream) => {
                    let Some(received) = ready!(stream.poll_data(context)) else { return Poll::Ready(Ok(())) };
                    *rest = received.map_err(broken)?;
                    stream.flow_control().release_capacity(rest.len()).map_err(broken)?;
                }
            }
        }
        to.put_slice(&rest.split_to(rest.len().min(to.remaining())));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Channel {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.sender.reserve_capacity(bytes.len());
        while self.sender.capacity() == 0 && !bytes.is_empty() {
            ready!(self.sender.poll_capacity(context)).ok_or(io::ErrorKind::BrokenPipe)?.map_err(broken)?;
        }
        let count = self.sender.capacity().min(bytes.len());
        Poll::Ready(
            self.sender.send_data(Bytes::copy_from_slice(&bytes[..count]), false).map(|()| count).map_err(broken),
        )
    }

    /// There is nothing to flush, because the link's own task sends the data.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.sender.send_data(Bytes::new(), true).map_err(broken))
    }
}

fn broken(error: h2::Error) -> io::Error {
    io::Error::new(io::ErrorKind::BrokenPipe, error)
}
