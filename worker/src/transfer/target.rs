//! A common interface to the blob store and a registry, for the blobs of a manifest.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use longshore_protocol::BlobHash;

use super::manifest::Descriptor;
use super::progress::{Progress, TransferError};
use crate::remote::registry::Registry;
use crate::remote::store::BlobStore;
use crate::remote::{Content, Download, RemoteError, collect};

pub(super) enum Target<'a> {
    Store(&'a BlobStore),
    Registry(Arc<Registry>),
}

impl Target<'_> {
    pub(super) async fn has(&self, blob: &Descriptor) -> Result<bool, RemoteError> {
        match self {
            Self::Store(store) => store.has(&blob.annotations.blake3).await,
            Self::Registry(registry) => registry.has_blob(&blob.digest).await,
        }
    }

    pub(super) async fn get(&self, blob: &Descriptor) -> Result<Download, RemoteError> {
        match self {
            Self::Store(store) => store.get_sized(&blob.annotations.blake3, blob.size).await,
            Self::Registry(registry) => registry.get_blob(&blob.digest).await,
        }
    }

    /// Uploads a blob unless the target already has it, and returns whether it was uploaded. Retries happen here, so
    /// that the layer need not be compressed again.
    pub(super) async fn put(
        &self,
        blob: &Descriptor,
        content: &Content,
        progress: &mut Progress,
    ) -> Result<bool, TransferError> {
        loop {
            match self.put_once(blob, content).await {
                Ok(uploaded) => return Ok(uploaded),
                Err(error) => progress.retry(error.into()).await?,
            }
        }
    }

    async fn put_once(&self, blob: &Descriptor, content: &Content) -> Result<bool, RemoteError> {
        if self.has(blob).await? {
            return Ok(false);
        }
        match self {
            Self::Store(store) => store.put(&blob.annotations.blake3, content).await?,
            Self::Registry(registry) => registry.put_blob(&blob.digest, content).await?,
        }
        Ok(true)
    }

    /// Reads a small blob, and checks its hash.
    pub(super) async fn read(&self, download: Download, hash: &BlobHash) -> Result<Bytes, TransferError> {
        let bytes = collect(download).await?;
        if BlobHash::of(&bytes) == *hash {
            return Ok(bytes);
        }
        Err(self.damaged(hash, format!("blob {hash} is damaged: its bytes have another hash")).await)
    }

    /// The error for a blob that arrived damaged. If the store finds its own copy intact, another try may work.
    pub(super) async fn damaged(&self, hash: &BlobHash, reason: String) -> TransferError {
        let Self::Store(store) = self else { return TransferError::Damaged(reason) };
        match store.verify(hash).await {
            Ok(true) => RemoteError::Transient { reason, wait: Duration::ZERO }.into(),
            Ok(false) => TransferError::Damaged(reason),
            Err(error) => error.into(),
        }
    }
}
