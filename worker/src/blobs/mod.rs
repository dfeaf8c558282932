//! Reads the sources of steps from the blob store, and checks each blob against the hash that names it.

mod cache;

use futures_util::{StreamExt as _, TryStreamExt as _};
use longshore_protocol::job::Source;
use longshore_protocol::sources::MANIFEST_BYTES_MAX;
use longshore_protocol::{Blob, BlobHash};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};

use self::cache::Cache;
use crate::config::{BlobSource, Config};
use crate::error::WorkerError;
use crate::remote::store::BlobStore;
use crate::remote::{Download, RemoteError};

/// The size of the buffer between a blob and the Engine. It holds one read.
pub(crate) const PIPE_BYTES: usize = 64 * 1024;

/// Reads blobs from their store.
pub(crate) struct Blobs {
    pub(crate) store: BlobStore,
    /// The local cache of downloaded sources. `None` if the store is a directory of this host.
    cache: Option<Cache>,
}

/// Why a blob could not be read whole.
#[derive(Debug, thiserror::Error)]
#[error("source {hash}: {reason}")]
pub(crate) struct BlobError {
    hash: BlobHash,
    reason: String,
}

impl Blobs {
    pub(crate) fn new(config: &Config) -> Result<Self, WorkerError> {
        let is_remote = matches!(config.blobs, BlobSource::Http { .. });
        let cache = is_remote.then(|| Cache::new(config.state_dir.join("sources"), config.sources_bytes_max));
        Ok(Self { store: BlobStore::new(config.blobs.clone(), config.relay.clone())?, cache })
    }

    /// Cleans up the cache after the worker's previous process. Call before the first blob is copied.
    pub(crate) async fn clean(&self) {
        if let Some(cache) = &self.cache {
            cache.clean().await;
        }
    }

    /// Streams a blob into `sink`, in constant memory. Returns `Ok` only if the whole blob matches its hash. The reader
    /// of the other end must not use the bytes until this has returned `Ok`.
    pub(crate) async fn copy(&self, source: &Source, mut sink: DuplexStream) -> Result<(), BlobError> {
        let failed = |reason: String| BlobError { hash: source.blob.clone(), reason };
        let mut pieces = Box::pin(self.open(source)).await.map_err(|error| failed(error.to_string()))?;
        let mut hasher = blake3::Hasher::new();
        // The reader might stop before the tar's padding. Keep reading in that case, because the hash covers the
        // padding too.
        let mut reader_open = true;
        let reason = loop {
            let Some(piece) = pieces.try_next().await.map_err(|error| failed(error.to_string()))? else {
                match BlobHash::finish(&hasher) {
                    found if found == source.blob => return Ok(()),
                    found => break format!("its bytes have the hash {found}"),
                }
            };
            // Stops reading from a server that sends more than it should.
            if hasher.update(&piece).count() > source.bytes {
                break format!("it is longer than its {} bytes", source.bytes);
            }
            reader_open = reader_open && sink.write_all(&piece).await.is_ok();
        };
        // Ask the store to verify its copy. The store drops a damaged blob, so the next submit uploads it again.
        if let Err(error) = Box::pin(self.store.verify(&source.blob)).await {
            tracing::debug!(%error, "cannot ask the blob store to verify a damaged source");
        }
        Err(failed(reason))
    }

    /// Reads a small metadata blob into memory: a source's manifest, or the record of how a cached step changed its
    /// sources. The error is a human-readable message.
    pub(crate) async fn read(&self, blob: Blob) -> Result<Vec<u8>, String> {
        let (hash, bytes) = blob;
        let source = Source::whole(hash, bytes, "");
        if source.bytes > MANIFEST_BYTES_MAX {
            return Err(format!("manifest {} has more than {MANIFEST_BYTES_MAX} bytes", source.blob));
        }
        let (sink, mut reader) = tokio::io::duplex(PIPE_BYTES);
        let mut content = Vec::new();
        let (copied, read) = tokio::join!(self.copy(&source, sink), reader.read_to_end(&mut content));
        copied.map_err(|error| error.to_string())?;
        read.map(|_| content).map_err(|error| error.to_string())
    }

    async fn open(&self, source: &Source) -> Result<Download, RemoteError> {
        if let Some(cache) = &self.cache
            && let Some(file) = cache.open(&self.store, source).await?
        {
            return Ok(file.chunks().err_into().boxed());
        }
        self.store.get_sized(&source.blob, source.bytes).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(content: &[u8]) -> Source {
        Source::whole(BlobHash::of(content), content.len() as u64, "/src")
    }

    async fn fetched(from: BlobSource, source: &Source) -> Result<Vec<u8>, BlobError> {
        let state = tempfile::tempdir().unwrap();
        let blobs = Blobs::new(&Config { sources_bytes_max: 0, ..Config::new("test", state.path(), from) }).unwrap();
        let (sink, mut end) = tokio::io::duplex(1024);
        let mut content = Vec::new();
        let (copied, read) = tokio::join!(blobs.copy(source, sink), end.read_to_end(&mut content));
        read.unwrap();
        copied.map(|()| content)
    }

    fn stored(name: &BlobHash, content: &[u8]) -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join(&name.as_str()[..2])).unwrap();
        std::fs::write(dir.path().join(&name.as_str()[..2]).join(name.as_str()), content).unwrap();
        dir
    }

    #[tokio::test]
    async fn a_blob_is_read_whole_or_fails() {
        let content = vec![7; 300_000];
        let good = source(&content);
        let dir = stored(&good.blob, &content);
        assert_eq!(fetched(BlobSource::Dir(dir.path().to_owned()), &good).await.unwrap(), content);

        let dir = stored(&good.blob, &content[1..]);
        let error = fetched(BlobSource::Dir(dir.path().to_owned()), &good).await.unwrap_err().to_string();
        assert!(error.contains("its bytes have the hash"), "{error}");

        let short = Source { bytes: 10, ..source(&content[1..]) };
        let dir = stored(&short.blob, &content[1..]);
        let error = fetched(BlobSource::Dir(dir.path().to_owned()), &short).await.unwrap_err().to_string();
        assert!(error.contains("longer than its 10 bytes"), "{error}");

        let error = fetched(BlobSource::Dir(dir.path().to_owned()), &source(b"other")).await.unwrap_err().to_string();
        assert!(error.contains(source(b"other").blob.as_str()), "{error}");
    }

    #[tokio::test]
    async fn a_blob_over_http_needs_its_token() {
        use axum::http::{HeaderMap, StatusCode};
        let content = vec![9; 200_000];
        let served = content.clone();
        let blob = |headers: HeaderMap| async move {
            let known = headers.get("authorization").is_some_and(|value| value == "Bearer secret");
            if known { Ok(served) } else { Err(StatusCode::UNAUTHORIZED) }
        };
        let router = axum::Router::new().route("/v1/blobs/{hash}", axum::routing::get(blob));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let coordinator = format!("http://{}/", listener.local_addr().unwrap());
        let server = tokio::spawn(async move { axum::serve(listener, router).await });

        let from = |token: Option<&str>| BlobSource::Http {
            coordinator: coordinator.clone(),
            token: token.map(ToOwned::to_owned),
        };
        assert_eq!(fetched(from(Some("secret")), &source(&content)).await.unwrap(), content);
        let error = fetched(from(None), &source(&content)).await.unwrap_err().to_string();
        assert!(error.contains("401"), "{error}");
        assert!(!format!("{:?}", from(Some("secret"))).contains("secret"));
        server.abort();
    }

    #[tokio::test]
    async fn the_token_is_never_sent_to_another_server_and_half_a_blob_is_an_error() {
        use tokio::io::AsyncWriteExt as _;
        // Two coordinators: one redirects to the other, which sends only half of its answer.
        let [first, other] = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
        let [to_first, to_other] = [&first, &other].map(|at| format!("http://{}", at.local_addr().unwrap()));
        let redirect = format!("HTTP/1.1 307 Elsewhere\r\nlocation: {to_other}/x\r\ncontent-length: 0\r\n\r\n");
        let half = "HTTP/1.1 200 OK\r\ncontent-length: 10\r\n\r\nhalf".to_owned();
        let served = [(first, redirect), (other, half)].map(|(listener, answer)| {
            listener.set_nonblocking(true).unwrap();
            let listener = tokio::net::TcpListener::from_std(listener).unwrap();
            tokio::spawn(async move {
                let (mut connection, _) = listener.accept().await.unwrap();
                let mut asked = [0; 4096];
                assert!(connection.read(&mut asked).await.unwrap() > 0);
                connection.write_all(answer.as_bytes()).await.unwrap();
            })
        });
        let from = |coordinator: &str| BlobSource::Http {
            coordinator: coordinator.to_owned(),
            token: Some("secret".to_owned()),
        };
        let content = source(b"half a blob");
        let error = fetched(from(&to_first), &content).await.unwrap_err().to_string();
        assert!(error.contains("307") && !error.contains("secret"), "{error}");
        assert!(!served[1].is_finished(), "the redirect was not followed");
        let error = fetched(from(&to_other), &content).await.unwrap_err().to_string();
        assert!(!error.contains("have the hash"), "the error names the cause: {error}");
        for server in served {
            server.await.unwrap();
        }
    }
}
