//! Streams a tar into a created container, rewritten on the way, in constant memory.
//!
//! `input → (4 chunks) → a thread that rewrites it → `[`Uploads`]` → the Engine`, which unpacks it in the container's
//! root. The thread asks the Engine what is in the container, so that existing symbolic links are preserved.

use std::io::{self, Read};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use longshore_engine::{ContainerName, EngineError};
use longshore_supervisor::injection::{InjectError, check_target};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use super::uploads::Uploads;
use super::{owner, rewrite};
use crate::api::Api;

/// The timeout for injecting a tar. Half an hour is enough for about 10 GB over a slow network to a slow disk, and
/// source trees are smaller.
const INJECT: Duration = Duration::from_mins(30);

/// The buffer size for reading the input.
const CHUNK_BYTES: usize = 64 * 1024;

/// How many chunks wait for the thread: enough that a short pause of one side does not stop the other.
const CHUNKS_MAX: usize = 4;

pub(crate) async fn inject(
    api: &Api,
    container: &ContainerName,
    user: Option<&str>,
    target: &str,
    tar: impl AsyncRead + Send + Unpin + 'static,
) -> Result<(), EngineError> {
    let target = check_target(target)?;
    let inspected = api.inspect(container.as_str()).await?;
    let of_container = inspected.config.and_then(|config| config.user).unwrap_or_default();
    let user = user.map_or(of_container, str::to_owned);
    let owner = owner::find(api, container, &user).await?;

    let (input, receiver) = mpsc::channel(CHUNKS_MAX);
    let mut uploads = Uploads::new(api.clone(), container.clone(), Handle::current());
    let rewriting = tokio::task::spawn_blocking(move || {
        let input = Incoming { receiver, current: Bytes::new(), ended: false };
        let rewritten = rewrite::rewrite(input, &mut uploads, &target, owner);
        (rewritten, uploads.close())
    });
    let work = async {
        // `feed` returns as soon as the rewriting thread stops reading, so an error is reported without reading the
        // rest of the input.
        feed(tar, input).await;
        rewriting.await
    };
    let slow = EngineError::Slow { operation: "inject", limit: INJECT };
    let done = tokio::time::timeout(INJECT, work).await.map_err(|_| slow)?;
    let (rewritten, uploaded) =
        done.unwrap_or_else(|error| (Err(InjectError::Container(io::Error::other(error))), Ok(())));
    match (rewritten, uploaded) {
        (Ok(()), uploaded) => uploaded,
        // Return the Engine's error, which is more informative than the error of the broken upload.
        (Err(InjectError::Container(_)), Err(error)) => Err(error),
        // If rewriting the tar failed, return that error even if the Engine reported success. The Engine has then
        // received only a part of the files.
        (Err(error), _) => Err(error.into()),
    }
}

/// Copies the input into the channel until the input ends or the channel is closed. Read errors are sent through the
/// channel too. An empty chunk marks the end of the input.
async fn feed(mut tar: impl AsyncRead + Unpin, chunks: mpsc::Sender<io::Result<Bytes>>) {
    loop {
        let mut chunk = BytesMut::with_capacity(CHUNK_BYTES);
        let read = tar.read_buf(&mut chunk).await;
        let last = !matches!(read, Ok(1..));
        let sent = chunks.send(read.map(|_| chunk.freeze())).await;
        if last || sent.is_err() {
            return;
        }
    }
}

/// The reader through which the rewriting thread receives the input tar.
struct Incoming {
    receiver: mpsc::Receiver<io::Result<Bytes>>,
    current: Bytes,
    ended: bool,
}

/// The error for an injection whose caller was cancelled.
fn abandoned() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, "the input was abandoned")
}

impl Read for Incoming {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.current.is_empty() && !self.ended {
            self.current = self.receiver.blocking_recv().ok_or_else(abandoned)??;
            self.ended = self.current.is_empty();
        }
        let len = into.len().min(self.current.len());
        self.current.copy_to_slice(&mut into[..len]);
        Ok(len)
    }
}
