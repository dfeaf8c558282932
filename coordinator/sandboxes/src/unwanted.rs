//! The list of snapshots that the leader will delete from all hosts.

use longshore_core::journal::Millis;
use longshore_protocol::features::KeptFiles;
use longshore_protocol::{EngineId, SnapshotId};
use longshore_storage::store::documents::{Collection, DocumentChanges, Kind};
use serde::{Deserialize, Serialize};

use crate::table::id_part;

/// The snapshots that are scheduled for deletion, by snapshot id.
pub(crate) struct UnwantedSnapshots;

impl Collection for UnwantedSnapshots {
    const KIND: Kind = Kind::UnwantedSnapshot;
    type Value = Unwanted;
    type Key<'a> = &'a SnapshotId;

    fn id(snapshot: Self::Key<'_>) -> String {
        id_part(snapshot.as_str())
    }
}

/// A stored request to delete a snapshot from all hosts.
#[derive(Serialize, Deserialize)]
pub(crate) struct Unwanted {
    pub(crate) snapshot: SnapshotId,
    pub(crate) engine: EngineId,
    pub(crate) from_ms: Millis,
}

/// Schedules a snapshot for deletion. It is deleted after `from_ms`, once no sandbox is waiting to start from it.
pub(crate) fn unwanted(files: &KeptFiles, from_ms: Millis) -> DocumentChanges {
    let unwanted = Unwanted { snapshot: files.snapshot.clone(), engine: files.engine.clone(), from_ms };
    UnwantedSnapshots::put(&files.snapshot, &unwanted, None)
}

/// Takes a snapshot off the list of snapshots to delete.
pub(crate) fn wanted(snapshot: &SnapshotId) -> DocumentChanges {
    UnwantedSnapshots::delete(snapshot)
}
