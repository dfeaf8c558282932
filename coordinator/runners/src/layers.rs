//! The snapshots that runners start from: an image with the runner program, and that with warm directories.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use longshore_protocol::features::KeptFiles;
use longshore_protocol::process::wall_ms;
use longshore_sandboxes::{InternalSandbox, Patience, Sandbox, SandboxError, Sandboxes};
use longshore_storage::store::documents::{Collection as _, Kind, StringKeyed};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::error::Result;
use crate::fleet::Fleet;

/// How long a replaced snapshot stays for the sandboxes that are about to start from it.
const LINGER_MS: u64 = 10 * 60 * 1000;

/// How often a waiting sandbox checks that a live host still has its files.
const REACH_PAUSE: Duration = Duration::from_secs(10);

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Layer {
    pub(crate) key: String,
    pub(crate) files: KeptFiles,
    /// Identifies the runner program in the files.
    pub(crate) version: String,
    /// When that was last known to be the current program.
    pub(crate) checked_at_ms: u64,
    /// How many layers of warm directories the files have.
    pub(crate) depth: u32,
    /// The checksum of the directories that the last renewal brought.
    pub(crate) last_change: String,
    pub(crate) expires_at_ms: u64,
}

/// The current layers, by their keys.
pub(crate) struct Layers;

impl StringKeyed for Layers {
    const KIND: Kind = Kind::RunnerLayer;
    type Value = Layer;
}

pub(crate) fn key_of(parts: &[&str]) -> String {
    blake3::hash(parts.join("\0").as_bytes()).to_hex()[..32].to_owned()
}

impl Fleet {
    /// The layer with this key, if a sandbox could start from it now.
    pub(crate) async fn layer(&self, key: &str) -> Result<Option<Layer>> {
        let stored = self.service.store.get::<Layers>(key).await?;
        let Some(layer) = stored.filter(|it| wall_ms() < it.expires_at_ms) else { return Ok(None) };
        Ok(self.sandboxes.can_reach(&layer.files).await?.then_some(layer))
    }

    /// Replaces a layer. The caller holds its [lock](Self::lock).
    pub(crate) async fn save_layer(&self, layer: &Layer) -> Result<()> {
        let mut changes = Layers::put(&layer.key, layer, Some(layer.expires_at_ms));
        if let Some(old) = self.service.store.get::<Layers>(&layer.key).await? {
            changes.extend(Sandboxes::keep_until(&old.files, wall_ms() + LINGER_MS));
        }
        changes.extend(Sandboxes::keep_until(&layer.files, layer.expires_at_ms + LINGER_MS));
        Ok(self.service.save(changes).await?)
    }

    /// Deletes a layer and its snapshot.
    pub(crate) async fn discard_layer(&self, layer: &Layer) -> Result<()> {
        let mut changes = Layers::delete(&layer.key);
        changes.extend(Sandboxes::keep_until(&layer.files, wall_ms() + LINGER_MS));
        Ok(self.service.save(changes).await?)
    }

    /// Forgets a layer that no host has any more.
    pub(crate) async fn forget_layer(&self, lost: &Layer) -> Result<()> {
        if self.service.store.get::<Layers>(&lost.key).await?.is_some_and(|now| now.files == lost.files) {
            self.service.save(Layers::delete(&lost.key)).await?;
        }
        Ok(())
    }

    /// Waits for room. Gives up with [`SandboxError::Abandoned`] once the sandbox is `unwanted`, or the hosts with its
    /// files are gone.
    pub(crate) async fn create(
        &self,
        order: InternalSandbox,
        unwanted: &CancellationToken,
    ) -> std::result::Result<Arc<Sandbox>, SandboxError> {
        let files = order.container.files.clone();
        let left = unwanted.child_token();
        let watch = async {
            while let Some(files) = &files {
                sleep(REACH_PAUSE).await;
                if matches!(self.sandboxes.can_reach(files).await, Ok(false)) {
                    left.cancel();
                }
            }
            std::future::pending().await
        };
        tokio::select! {
            biased;
            created = self.sandboxes.create_internal(order, Patience::until(left.clone())) => created,
            never = watch => never,
        }
    }

    /// Ends a sandbox when the work in it is done.
    pub(crate) async fn using<T>(&self, sandbox: &Arc<Sandbox>, work: BoxFuture<'_, Result<T>>) -> Result<T> {
        let done = work.await;
        self.sandboxes.conclude(sandbox, Some(u8::from(done.is_err()))).await?;
        done
    }
}
