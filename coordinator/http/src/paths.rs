//! Path parameters that the API and the web UI have in common.

use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use uuid::Uuid;

pub type Id = Result<Path<String>, PathRejection>;

pub type EventPath = Result<Path<(String, Uuid)>, PathRejection>;
