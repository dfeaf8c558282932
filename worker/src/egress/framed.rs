//! The worker's end of the [frames](longshore_supervisor::network::frames) in which a supervisor forwards connections.

use std::future::ready;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::{SinkExt as _, StreamExt as _, TryStreamExt as _, stream};
use longshore_supervisor::network::frames::{HEADER_BYTES, PAYLOAD_BYTES_MAX};
use tokio::io::{AsyncWrite, join, split};
use tokio_util::codec::{FramedRead, FramedWrite, LengthDelimitedCodec};
use tokio_util::io::StreamReader;

use super::streams::Stream;

/// Returns the connection that `socket` carries.
pub(super) fn connection(socket: impl Stream + 'static, has_frames: bool) -> Box<dyn Stream> {
    if !has_frames {
        return Box::new(socket);
    }
    let codec = LengthDelimitedCodec::builder()
        .length_field_length(HEADER_BYTES)
        .max_frame_length(PAYLOAD_BYTES_MAX)
        .new_codec();
    let (from, to) = split(socket);
    let reset = stream::iter([Err(io::ErrorKind::ConnectionReset.into())]);
    let frames = FramedRead::new(from, codec.clone()).chain(reset).try_take_while(|it| ready(Ok(!it.is_empty())));
    Box::new(join(StreamReader::new(frames), Writer { frames: FramedWrite::new(to, codec), has_ended: false }))
}

struct Writer<W> {
    frames: FramedWrite<W, LengthDelimitedCodec>,
    has_ended: bool,
}

impl<W: AsyncWrite + Unpin> Writer<W> {
    fn poll_send(&mut self, cx: &mut Context<'_>, frame: &[u8]) -> Poll<io::Result<()>> {
        ready!(self.poll_sent(cx))?;
        Poll::Ready(self.frames.start_send_unpin(Bytes::copy_from_slice(frame)))
    }

    fn poll_sent(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        futures_util::SinkExt::<Bytes>::poll_flush_unpin(&mut self.frames, cx)
    }
}

impl<W: AsyncWrite + Unpin> AsyncWrite for Writer<W> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let length = bytes.len().min(PAYLOAD_BYTES_MAX);
        if length > 0 {
            ready!(self.poll_send(cx, &bytes[..length]))?;
        }
        Poll::Ready(Ok(length))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_sent(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.has_ended {
            ready!(self.poll_send(cx, &[]))?;
            self.has_ended = true;
        }
        self.poll_sent(cx)
    }
}
