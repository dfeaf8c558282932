//! Builds the errors for a failure of a supervisor or of its files on the worker's disk.

use longshore_engine::EngineError;

use crate::api::errors;

/// Builds the error for a failed supervisor. A retry might succeed in a moment, or in another container.
pub(super) fn broken(container: &str, reason: &str) -> EngineError {
    EngineError::Refused { operation: "supervise", status: 500, reason: format!("{container}: {reason}") }
}

/// Builds the error for a failure of the worker's own disk.
pub(super) fn disk(container: &str, error: &std::io::Error) -> EngineError {
    errors::refused("supervise", 500, format!("the directory of {container}: {error}"))
}
