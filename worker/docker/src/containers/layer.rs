//! A container's own layer on the Engine's disk: all that differs from its image. The worker sees it only where it runs
//! beside the Engine, with the rights to read it.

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

/// Whether this process can see what a container of this Engine has written, and so reset it for a sibling (another
/// step with the same parent). A process that is not root can use a viewer container for that. Does blocking I/O.
pub fn sees_layers(engine: &EngineInfo) -> bool {
    // The worker needs no capability to read the overlay attributes of a rootless Engine.
    let is_rootless = || fs::metadata(&engine.data_root).is_ok_and(|dir| dir.uid() != 0);
    let by_itself =
        || fs::read_dir(&engine.data_root).is_ok() && (is_rootless() || sees_trusted_attributes().unwrap_or(false));
    matches!(&*engine.storage_driver, "overlay2" | "overlayfs") && (WorkerSetup::is_unprivileged() || by_itself())
}
