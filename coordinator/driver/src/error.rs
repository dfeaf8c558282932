//! Why a term ends early.

use longshore_storage::store::StoreError;

/// Why a term could not begin or continue.
#[derive(Debug, thiserror::Error)]
pub enum TermError {
    /// The epoch was lost, or the store failed. Another term may succeed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Our own core rejects the journal: a bug or a damaged file. Nobody can lead until someone repairs it.
    #[error("the journal cannot be replayed: {0}")]
    Replay(String),
}
