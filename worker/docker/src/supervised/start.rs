//! Helpers for starting a container with one of Longshore's own programs: the supervisor, or the viewer that reads the
//! Engine's layers.

use std::sync::Arc;

use longshore_engine::WorkerSetup;

use super::files::Files;

/// The path in a container at which the directory with the supervisor's binary and sockets is mounted. It is under
/// `/dev`, the container's own tmpfs, so no commit includes the mount point.
pub(crate) const MOUNTED_AT: &str = "/dev/longshore";

/// The worker's settings for supervisors, and the supervisors' files.
pub(super) struct Begun {
    pub(super) duty: WorkerSetup,
    pub(super) files: Arc<Files>,
}
