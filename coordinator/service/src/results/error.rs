//! The errors of reading and comparing results.

use longshore_protocol::StepName;
use longshore_storage::blobs::BlobError;
use longshore_storage::store::StoreError;

/// Why results cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ResultsError {
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The rows' data cannot be read.
    #[error(transparent)]
    Blob(#[from] BlobError),
    /// Two steps have different data, and no key to pair their rows by.
    #[error("row {number} of `{step}` differs between the two sides; give both a `key` to pair their rows by")]
    NoKey {
        /// The step.
        step: StepName,
        /// The first row that differs.
        number: u64,
    },
    /// No data row has a score in both steps, so there is nothing to compare.
    #[error("no row of `{0}` has a score on both sides, so there is nothing to compare")]
    NoCommonRow(StepName),
    /// The client asked to group a summary by a field that no row has.
    #[error("no row of `{step}` has a short field `{field}`; the first has {}", known.join(", "))]
    UnknownField {
        /// The step.
        step: StepName,
        /// The field.
        field: String,
        /// The field names of the step's first row.
        known: Vec<String>,
    },
}
