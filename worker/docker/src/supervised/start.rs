//! Helpers for starting a container with one of Longshore's own programs: the supervisor, or that of the helper
//! containers.

use std::sync::Arc;

use longshore_engine::WorkerSetup;

pub(crate) use longshore_supervisor::wire::MOUNTED_AT;

use super::files::Files;

/// The worker's settings for supervisors, and the supervisors' files.
pub(super) struct Begun {
    pub(super) duty: WorkerSetup,
    pub(super) files: Arc<Files>,
}
