//! Serves the OpenAPI document, both as JSON and as a web page.

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use longshore_service::caller::Caller;

use crate::render::{Answer, page};
use crate::state::OpenApi;

/// Serves the document without authentication, because it says nothing about this fleet.
pub(crate) async fn document(State(openapi): State<OpenApi>) -> Response {
    Json(&**openapi).into_response()
}

pub(crate) async fn show(State(openapi): State<OpenApi>, Extension(caller): Extension<Caller>) -> Answer {
    Ok(page("reference.html", Some(&caller), &**openapi))
}
