//! What the start of a supervisor and that of the viewer both need.

use std::sync::Arc;
use std::time::Duration;

use longshore_engine::WorkerSetup;

use super::files::Files;

/// Where a container sees its directory. It is under `/dev`, the container's own tmpfs: a mount point there is in no
/// commit.
pub(crate) const MOUNTED_AT: &str = "/dev/longshore";

/// A start is 0.1 to 0.3 s; on a host that swaps, seconds.
pub(super) const START: Duration = Duration::from_mins(2);

/// What a worker needs supervisors for, and their files.
pub(super) struct Begun {
    pub(super) duty: WorkerSetup,
    pub(super) files: Arc<Files>,
}
