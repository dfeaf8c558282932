//! Deletes a pushed manifest from the registry once its ephemeral (uncached) snapshot has left the Engine and no run
//! needs it. Each deletion is tried only once. Many registries forbid deletion, and then their own retention rules must
//! remove the manifests.

use std::time::Duration;

use longshore_engine::Engine;

use super::shared::{PushedManifest, Shared};

/// The minimum time after a push for which a snapshot stays in the registry, unless the coordinator orders its removal.
/// If somebody deletes the local copy by hand, a run can still fetch the snapshot during this time.
const UNRELEASED_FOR: Duration = Duration::from_hours(24);

/// Deletes unneeded manifests periodically, until the future is dropped. Returns at once if the worker has no registry.
pub(super) async fn run<E: Engine>(shared: &Shared<E>) {
    let Some(address) = &shared.address else { return };
    let context = &shared.context;
    loop {
        tokio::time::sleep(context.config.heartbeat).await;
        let pushed = shared.manifests.lock().await.clone();
        for (snapshot, PushedManifest { digest, at, released }) in pushed {
            if !released && at.elapsed() < UNRELEASED_FOR {
                continue;
            }
            // Ask the Engine too, because the worker's list has only the newest snapshots.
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
