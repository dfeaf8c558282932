//! The errors that make a coordinator stop leading.

use longshore_storage::store::StoreError;

/// Why a leader's term could not begin or continue.
#[derive(Debug, thiserror::Error)]
pub enum TermError {
    /// This coordinator lost its leadership, or the store failed. A later attempt to lead may succeed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The core rejects the journal, because of a bug or a damaged file. No coordinator can lead until the cause is
    /// fixed.
    #[error("the journal cannot be replayed: {0}")]
    Replay(String),
}
