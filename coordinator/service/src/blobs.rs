//! Receives blob uploads, and tracks which tenants may use each blob.

use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt as _};
use longshore_core::view::WorkerView;
use longshore_documents::accounts::Upload;
use longshore_protocol::BlobHash;
use longshore_protocol::capabilities::Capability;
use longshore_protocol::process::{spawn, wall_ms};
use longshore_storage::blobs::BlobKind;
use longshore_wire::tokens::Scope;
use tokio::time::timeout;

use crate::caller::Caller;
use crate::error::ServiceError;
use crate::service::Service;

/// How long a rejected upload is still read, so that the client has time to receive the error.
const LINGER: Duration = Duration::from_secs(2);

/// The content of a blob that a client is uploading.
pub struct Incoming {
    /// The size that the client has announced, or 0.
    pub declared_bytes: u64,
    /// The content. An error says why the upload broke off.
    pub pieces: BoxStream<'static, Result<Bytes, String>>,
}

impl Service {
    /// Postpones the deletion of a blob that the tenant may use, and returns its size. On a coordinator without tokens,
    /// the only tenant may use every blob.
    pub async fn renew_blob(&self, tenant: &str, hash: &BlobHash) -> Result<Option<u64>, ServiceError> {
        Ok(if self.tokens.is_empty() {
            self.blobs.renew_intact(hash).await?
        } else {
            self.blobs.renew_for(tenant, hash).await?
        })
    }

    /// Allows a tenant to use a blob.
    pub async fn give_blob(&self, tenant: &str, hash: &BlobHash) -> Result<(), ServiceError> {
        if self.tokens.is_empty() { Ok(()) } else { Ok(self.blobs.add_tenant(tenant, hash).await?) }
    }

    /// Starts counting an upload against the caller's quota, or returns `None` if no quota applies. A token with the
    /// `worker` scope is exempt unless all workers are known to have [`Capability::Guards`]. Older workers lack that
    /// capability, and their uploads of step outputs cannot be told apart from a client's uploads.
    pub async fn limit_of(&self, caller: &Caller) -> Option<Upload> {
        let tenant = &caller.grant.tenant;
        let limit = self.limits.of(tenant).bytes?;
        if !self.strict_workers && caller.grant.allows(Scope::Worker) {
            let is_released = |worker: &WorkerView| !worker.capabilities.has(Capability::Guards);
            if self.other_leader().await.is_some() || self.workers().iter().any(is_released) {
                return None;
            }
        }
        Some(self.uploads.begin(tenant, limit, wall_ms()))
    }

    /// Stores an upload, and verifies its hash if one is given. Writing stops as soon as the limit is exceeded.
    pub async fn receive(
        &self,
        mut limit: Option<Upload>,
        hash: Option<&BlobHash>,
        kind: BlobKind,
        content: Incoming,
    ) -> Result<BlobHash, ServiceError> {
        let Incoming { declared_bytes: declared, mut pieces } = content;
        let mut bytes = 0;
        let mut refusal = None;
        let mut grow_to = |bytes| limit.as_mut().map_or(Ok(()), |limit| limit.grow_to(bytes));
        let stored = async {
            self.blobs.check_size(declared)?;
            grow_to(declared).map_err(ServiceError::TooLarge)?;
            let counted = pieces.by_ref().map(|piece| {
                let piece = piece?;
                bytes += piece.len() as u64;
                grow_to(bytes).map(|()| piece).inspect_err(|reason| refusal = Some(reason.clone()))
            });
            Ok(match hash {
                Some(hash) => self.blobs.put_shown(hash, kind, counted).await.map(|()| hash.clone())?,
                None => self.blobs.add(kind, counted).await?,
            })
        };
        match stored.await {
            Ok(hash) => {
                if let Some(limit) = limit {
                    limit.keep(hash.clone(), wall_ms());
                }
                Ok(hash)
            }
            Err(error) => {
                discard(pieces);
                Err(refusal.map_or(error, ServiceError::TooLarge))
            }
        }
    }
}

/// Drains a rejected body for a while. If the connection closed at once, the client would miss the error response.
pub fn discard<E: Send>(mut pieces: impl Stream<Item = Result<Bytes, E>> + Send + Unpin + 'static) {
    spawn(timeout(LINGER, async move { while let Some(Ok(_)) = pieces.next().await {} }));
}
