//! Streams a tar to a container's supervisor, which unpacks it. Docker's upload API is avoided, because it would leave
//! the mount point of the supervisor's directory among the container's files.

use std::pin::pin;
use std::time::Duration;

use bytes::BytesMut;
use longshore_engine::EngineError;
use longshore_supervisor::injection::check_target;
use longshore_supervisor::wire::Inject;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::link::{Link, Request};
use super::supervisors::Supervised;

/// The timeout for injecting a tar. Half an hour is enough for about 10 GB over a slow network to a slow disk, and
/// source trees are smaller.
const INJECT: Duration = Duration::from_mins(30);

/// The buffer size for reading the input. Each buffer is sent as one frame.
const CHUNK_BYTES: usize = 64 * 1024;

/// Unpacks a tar in a container.
pub(super) async fn inject(
    supervised: &Supervised,
    user: Option<&str>,
    target: &str,
    tar: impl AsyncRead + Send + Unpin,
) -> Result<(), EngineError> {
    let slow = EngineError::Slow { operation: "inject", limit: INJECT };
    timeout(INJECT, send(supervised, user, target, tar)).await.unwrap_or(Err(slow))
}

async fn send(
    supervised: &Supervised,
    user: Option<&str>,
    target: &str,
    tar: impl AsyncRead + Send + Unpin,
) -> Result<(), EngineError> {
    check_target(target)?;
    let user = user.filter(|user| !user.is_empty()).map(str::to_owned).or_else(|| supervised.image.user.clone());
    let link = &supervised.link;
    let (answer, unpacked) = oneshot::channel();
    link.send(Request::Inject(Inject { target: target.to_owned(), user }, answer)).await?;

    let mut unpacked = pin!(link.answer(unpacked));
    // If the supervisor responds before the whole tar has been sent, it has rejected the tar, so stop reading the
    // input.
    let (early, read) = tokio::select! {
        early = &mut unpacked => (Some(early), Ok(())),
        read = feed(link, tar) => (None, read),
    };
    // Send `InjectEnd` even after an error, or the supervisor would wait for more data. It cannot mistake a truncated
    // tar for a complete one, because the end-of-archive marker is missing.
    link.send(Request::InjectEnd).await?;
    let unpacked = match early {
        Some(answer) => answer,
        None => unpacked.await,
    };
    // An input error takes precedence, because a reader that checks a hash fails only after everything has been
    // unpacked.
    read.and(unpacked)
}

async fn feed(link: &Link, mut tar: impl AsyncRead + Unpin) -> Result<(), EngineError> {
    let unreadable = |error: std::io::Error| EngineError::Input { reason: error.to_string() };
    loop {
        let mut chunk = BytesMut::with_capacity(CHUNK_BYTES);
        while chunk.len() < CHUNK_BYTES {
            // Combine small reads into one chunk, because sending a frame for each read would be mostly overhead.
            if tar.read_buf(&mut chunk).await.map_err(unreadable)? == 0 {
                break;
            }
        }
        if chunk.is_empty() {
            return Ok(());
        }
        link.send(Request::InjectData(chunk.freeze())).await?;
    }
}
