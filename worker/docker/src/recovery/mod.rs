//! Acts on the [notes](crate::notes) that workers have left open (`docs/internals/decisions/host-faults.md`). Writes
//! from the host's current boot are synced. Writes from an earlier boot are removed:
//!
//! 1. [`transfers`] removes the images of interrupted pulls and loads, and [`orphans`] the layers that no image has;
//! 2. [`caches`] drops cache directories.

pub(crate) mod caches;
mod orphans;
pub(crate) mod transfers;

use longshore_engine::EngineError;
use longshore_protocol::WorkerId;

use crate::notes::Note;
use crate::parts::Parts;

/// Syncs what these workers have written in this boot, and closes their notes. They must have ended their work.
pub(crate) async fn settle(parts: &Parts, has_ended: impl Fn(&WorkerId) -> bool) -> Result<(), EngineError> {
    let all = Note::list(&parts.api).await?;
    let ended: Vec<_> = all.iter().filter(|note| note.is_of_this_boot() && has_ended(&note.worker)).collect();
    Box::pin(caches::settle(&parts.api, &ended)).await?;
    Box::pin(transfers::settle(parts, &ended, &all)).await
}
