//! The OpenAPI document, for programs and as a page.

use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};

use super::render::{Answer, page};
use crate::api::auth::Caller;
use crate::api::openapi::DOCUMENT;

/// Needs no token: it says nothing about this fleet.
pub(super) async fn document() -> Response {
    Json(&*DOCUMENT).into_response()
}

pub(super) async fn show(Extension(caller): Extension<Caller>) -> Answer {
    Ok(page("reference.html", Some(&caller), &*DOCUMENT))
}
