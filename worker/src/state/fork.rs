//! Which steps may use one container in turn.

use longshore_protocol::SnapshotId;
use longshore_protocol::fit::MadeWith;
use longshore_protocol::job::Job;

use crate::disk::records::AttemptKey;

/// What steps must have in common to use one container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fork {
    /// The snapshot's name is not enough: a cache key may get other files. `None` for rows that start from an image.
    pub(crate) parent: Option<AttemptKey>,
    /// Or the id of that image.
    pub(crate) snapshot: SnapshotId,
    /// Of rows from an image: the directories above a container's mounts belong to the user for whom it was made.
    pub(crate) user: Option<String>,
    pub(crate) made_with: MadeWith,
}

impl Fork {
    /// The fork of a job that starts from this snapshot of its parent's files.
    pub(crate) fn of_parent(parent: AttemptKey, snapshot: SnapshotId, job: &Job) -> Self {
        Self { parent: Some(parent), snapshot, user: None, made_with: MadeWith::of(&job.tenant, &job.spec) }
    }
}
