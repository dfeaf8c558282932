//! Identifies the steps that start from the same files with the same container settings, and so can reuse one container
//! in turn.

use longshore_protocol::SnapshotId;
use longshore_protocol::fit::MadeWith;
use longshore_protocol::job::Job;

use crate::disk::records::AttemptKey;

/// Identifies a group of sibling steps that start from the same files with the same settings, and can therefore reuse
/// one container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fork {
    /// The parent attempt, or `None` for rows that start from an image. The snapshot's name alone is not enough,
    /// because the files under a cache key can change.
    pub(crate) parent: Option<AttemptKey>,
    /// The parent's snapshot, or the image's id for rows that start from an image.
    pub(crate) snapshot: SnapshotId,
    /// The step's user, for rows that start from an image. The directories above a container's mounts belong to the
    /// user for whom the container was created.
    pub(crate) user: Option<String>,
    pub(crate) made_with: MadeWith,
}

impl Fork {
    /// The fork of a job that starts from this snapshot of its parent's files.
    pub(crate) fn of_parent(parent: AttemptKey, snapshot: SnapshotId, job: &Job) -> Self {
        Self { parent: Some(parent), snapshot, user: None, made_with: MadeWith::of(&job.tenant, &job.spec) }
    }
}
