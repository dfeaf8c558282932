//! Downloads a blob from the bucket. A download that breaks off continues where it was, from the bucket or else from
//! the coordinator, so its reader does not notice.

use std::future::ready;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use longshore_protocol::BlobHash;
use longshore_protocol::bucket::SignedAddress;
use reqwest::header::RANGE;
use reqwest::{Client, Method, StatusCode};

use super::{Bucket, Failure, ask, with_retries};
use crate::remote::{Download, RemoteError, http};

impl Bucket {
    /// Opens a blob of this size, or returns `None` if the caller has to ask the coordinator. The caller checks the
    /// hash.
    pub(in crate::remote) async fn download(self: &Arc<Self>, hash: &BlobHash, bytes: u64) -> Option<Download> {
        let client = self.access_for(bytes).await?.client;
        let body = self.open(&client, hash, 0).await.map_err(|failure| self.note(failure)).ok()?;
        let bucket = Arc::clone(self);
        let reader = Reader { bucket, client, hash: hash.clone(), body, source: Source::Bucket { from: 0 }, read: 0 };
        Some(stream::try_unfold(reader, Reader::next).boxed())
    }

    async fn open(&self, client: &Client, hash: &BlobHash, from: u64) -> Result<Download, Failure> {
        let SignedAddress { url } = ask(self.api.request(Method::GET, &format!("blobs/{hash}/address"))).await?;
        with_retries(|| get(client, &url.0, from)).await
    }
}

async fn get(client: &Client, url: &str, from: u64) -> Result<Download, Failure> {
    let request = if from == 0 { client.get(url) } else { client.get(url).header(RANGE, format!("bytes={from}-")) };
    let answer = http::send(request, None).await.map_err(Failure::Bucket)?;
    let is_partial = answer.status() == StatusCode::PARTIAL_CONTENT;
    match http::download(answer) {
        Ok(body) => Ok(if is_partial { body } else { skip(body, from) }),
        Err(error @ RemoteError::Missing(_)) => Err(Failure::NotOffered(error)),
        Err(error) => Err(Failure::Bucket(error)),
    }
}

struct Reader {
    bucket: Arc<Bucket>,
    client: Client,
    hash: BlobHash,
    body: Download,
    source: Source,
    /// How many bytes have been passed on.
    read: u64,
}

/// Where the current response comes from.
#[derive(Clone, Copy)]
enum Source {
    /// The response began at the offset `from`.
    Bucket {
        from: u64,
    },
    Coordinator,
}

impl Reader {
    async fn next(mut self) -> Result<Option<(Bytes, Self)>, RemoteError> {
        loop {
            match (self.body.try_next().await, self.source) {
                (Ok(Some(piece)), _) => {
                    self.read += piece.len() as u64;
                    return Ok(Some((piece, self)));
                }
                (Ok(None), Source::Bucket { .. }) => {
                    self.bucket.note_success();
                    return Ok(None);
                }
                (Ok(None), Source::Coordinator) => return Ok(None),
                (Err(error), Source::Coordinator) => return Err(error),
                (Err(error), Source::Bucket { from }) => Box::pin(self.resume(error, from)).await?,
            }
        }
    }

    /// Replaces a response of the bucket that has broken off. The bucket is asked again for as long as each of its
    /// responses brings some bytes.
    async fn resume(&mut self, error: RemoteError, began_at: u64) -> Result<(), RemoteError> {
        let resumed = if self.read > began_at {
            tracing::debug!(blob = %self.hash, %error, "continuing a download from the bucket");
            self.bucket.open(&self.client, &self.hash, self.read).await
        } else {
            Err(Failure::Bucket(error))
        };
        (self.body, self.source) = match resumed {
            Ok(body) => (body, Source::Bucket { from: self.read }),
            Err(failure) => {
                self.bucket.note(failure);
                let request = self.bucket.api.request(Method::GET, &format!("blobs/{}", self.hash));
                (skip(http::download(http::send(request, None).await?)?, self.read), Source::Coordinator)
            }
        };
        Ok(())
    }
}

/// Drops the first bytes of a download.
fn skip(body: Download, mut bytes: u64) -> Download {
    let rest = move |piece: Bytes| {
        let skipped = usize::try_from(bytes).map_or(piece.len(), |bytes| bytes.min(piece.len()));
        bytes -= skipped as u64;
        ready(Ok((skipped < piece.len()).then(|| piece.slice(skipped..))))
    };
    body.try_filter_map(rest).boxed()
}
