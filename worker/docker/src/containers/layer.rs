//! Locates a container's writable layer, which holds everything that differs from its image. The worker can see that
//! layer only if it runs on the Engine's host and has permission to read it.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

use bollard::models::ContainerInspectResponse;
use longshore_engine::{EngineInfo, WorkerSetup};
use longshore_supervisor::overlay::sees_trusted_attributes;

/// The layer's directory, if the storage driver names one.
pub(crate) fn layer_of(inspected: &ContainerInspectResponse) -> Option<PathBuf> {
    inspected.graph_driver.as_ref()?.data.get("UpperDir").map(PathBuf::from)
}

/// Whether this process can read the writable layers of the Engine's containers. That is required to undo a step's
/// changes, so that another step with the same parent can reuse the container. A process that is not root can read the
/// layers through a helper container. Does blocking I/O.
pub fn sees_layers(engine: &EngineInfo) -> bool {
    // The worker needs no capability to read the overlay attributes of a rootless Engine.
    let is_rootless = || fs::metadata(&engine.data_root).is_ok_and(|dir| dir.uid() != 0);
    let by_itself =
        || fs::read_dir(&engine.data_root).is_ok() && (is_rootless() || sees_trusted_attributes().unwrap_or(false));
    matches!(&*engine.storage_driver, "overlay2" | "overlayfs") && (WorkerSetup::is_unprivileged() || by_itself())
}
