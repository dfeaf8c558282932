//! Locates a container's writable layer, which holds everything that differs from its image. The worker can see that
//! layer only if it runs on the Engine's host and has permission to read it.

use std::path::PathBuf;

use bollard::models::ContainerInspectResponse;
use longshore_supervisor::wire::ROOTS_AT;

/// The layer's directory, if the storage driver names one.
pub(crate) fn layer_of(inspected: &ContainerInspectResponse) -> Option<PathBuf> {
    inspected.graph_driver.as_ref()?.data.get("UpperDir").map(PathBuf::from)
}

/// Whether a container was created to run on roots of the worker's own. The Engine does not see what it has written.
pub(crate) fn has_own_root(inspected: &ContainerInspectResponse) -> bool {
    inspected.mounts.iter().flatten().any(|mount| mount.destination.as_deref() == Some(ROOTS_AT))
}
