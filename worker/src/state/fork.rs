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
    /// The parent attempt, or `None` for data set rows that start from an image. The snapshot's name alone would not
    /// identify the files, because a cached snapshot can be replaced under the same name.
    pub(crate) parent: Option<AttemptKey>,
    /// The parent's snapshot, or the image's id for rows that start from an image.
    pub(crate) snapshot: SnapshotId,
    /// The step's user, for data set rows that start from an image. Rows with different users cannot share a container,
    /// because the parent directories of its mounts belong to the user for whom it was created.
    pub(crate) user: Option<String>,
    pub(crate) made_with: MadeWith,
    /// Rows share no container with other steps, whose containers may have exchanged layers.
    pub(crate) of_rows: bool,
}

impl Fork {
    /// Identifies the group of sibling steps that can share a container with `job`, which starts from this snapshot of
    /// its parent.
    pub(crate) fn of_parent(parent: AttemptKey, snapshot: SnapshotId, job: &Job) -> Self {
        Self {
            parent: Some(parent),
            snapshot,
            user: None,
            made_with: MadeWith::of(&job.tenant, &job.spec),
            of_rows: job.spec.features.row.is_some(),
        }
    }
}
