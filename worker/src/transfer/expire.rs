//! Deletes the manifests of ephemeral snapshots that have left the Engine, whoever removed them. One try each: many
//! registries forbid it, and then their own retention rules must do it.

use super::shared::Shared;
use crate::engine::Engine;

/// Runs until it is dropped. Returns at once without a registry.
pub(super) async fn run<E: Engine>(shared: &Shared<E>) {
    let (context, Some(address)) = (&shared.context, &shared.address) else { return };
    loop {
        tokio::time::sleep(context.config.heartbeat).await;
        let pushed = shared.manifests.lock().await.clone();
        for (snapshot, digest) in pushed {
            // The list has only the newest ones.
            if context.snapshots.has(&snapshot) || context.engine.snapshot_exists(&snapshot).await.unwrap_or(true) {
                continue;
            }
            shared.manifests.lock().await.remove(&snapshot);
            let deleting = async { shared.registry(address).await?.delete_manifest(&digest).await };
            if let Err(error) = deleting.await {
                tracing::debug!(%snapshot, %error, "cannot delete a manifest from the registry");
            }
        }
    }
}
