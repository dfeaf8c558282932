//! Clients for the places where all hosts share blobs: the coordinator's [`store`], or an OCI [`registry`]. Calls do
//! not retry, but a [`RemoteError`] says whether a retry could help. A worker proves its identity to the coordinator
//! with a [`pass`]. If the store is in S3, large blobs go straight to and from its [`bucket`].

mod api;
mod bucket;
pub(crate) mod dir;
mod http;
pub(crate) mod pass;
pub(crate) mod registry;
pub(crate) mod store;

use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt as _};
use longshore_engine::scratch::Section;

/// A blob that is being downloaded.
pub(crate) type Download = BoxStream<'static, Result<Bytes, RemoteError>>;

/// A blob that is being uploaded.
pub(crate) type Upload = BoxStream<'static, io::Result<Bytes>>;

/// Why a call failed. The messages never contain a secret (promise 8).
#[derive(Debug, thiserror::Error)]
pub(crate) enum RemoteError {
    /// The blob does not exist.
    #[error("{0}")]
    Missing(String),
    /// A retry may work, after a delay of at least `wait`.
    #[error("{reason}")]
    Transient { reason: String, wait: Duration },
    /// A retry would fail in the same way.
    #[error("{0}")]
    Refused(String),
}

impl RemoteError {
    pub(crate) fn transient(reason: String) -> Self {
        Self::Transient { reason, wait: Duration::ZERO }
    }

    fn reason_mut(&mut self) -> &mut String {
        let (Self::Missing(reason) | Self::Transient { reason, .. } | Self::Refused(reason)) = self;
        reason
    }
}

/// A blob to upload. It can be read again for each try.
#[derive(Clone, Debug)]
pub(crate) enum Content {
    Memory(Bytes),
    File(Section),
}

impl Content {
    fn len(&self) -> u64 {
        match self {
            Self::Memory(bytes) => bytes.len() as u64,
            Self::File(file) => file.len(),
        }
    }

    fn chunks(&self) -> Upload {
        match self.clone() {
            Self::Memory(bytes) => stream::iter([Ok(bytes)]).boxed(),
            Self::File(file) => file.chunks(),
        }
    }
}

/// Reads a small blob into memory.
pub(crate) async fn collect(mut download: Download) -> Result<Bytes, RemoteError> {
    /// The size limit that registries apply to a manifest.
    const BYTES_MAX: usize = 4 * 1024 * 1024;
    let mut all = Vec::new();
    while let Some(piece) = download.next().await {
        all.extend_from_slice(&piece?);
        if all.len() > BYTES_MAX {
            return Err(RemoteError::Refused(format!("a JSON document is larger than {BYTES_MAX} bytes")));
        }
    }
    Ok(all.into())
}
