//! Which steps may use one container in turn.

use longshore_protocol::SnapshotId;
use longshore_protocol::fit::MadeWith;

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
