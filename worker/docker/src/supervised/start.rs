//! What the start of a supervisor and that of the viewer both need.

use std::sync::Arc;

use longshore_engine::WorkerSetup;

use super::files::Files;

/// Where a container sees its directory. It is under `/dev`, the container's own tmpfs: a mount point there is in no
/// commit.
pub(crate) const MOUNTED_AT: &str = "/dev/longshore";

/// The worker's settings for supervisors, and the supervisors' files.
pub(super) struct Begun {
    pub(super) duty: WorkerSetup,
    pub(super) files: Arc<Files>,
}
