//! Path parameters that the API and the web UI have in common.

use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use uuid::Uuid;

/// A path whose only parameter is an id, such as a repository's.
pub type Id = Result<Path<String>, PathRejection>;

/// A path with the id of a repository and the id of one of its events.
pub type EventPath = Result<Path<(String, Uuid)>, PathRejection>;
