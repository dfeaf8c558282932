//! The route for the webhook of a GitHub App, which reports clicks on a check's Re-run button.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use longshore_http::{ApiError, body_limit};
use longshore_repositories::Repositories;
use longshore_wire::transport::DELIVERY_BYTES_MAX;

use super::deliveries::{raw_delivery, status_of};

/// Receives a GitHub App's webhook delivery. Responds with 202 if a run was retried or repeated, and with 200 if there
/// is nothing to do.
pub(crate) async fn receive(
    State(repositories): State<Arc<Repositories>>,
    forge: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
    body: Body,
) -> Result<StatusCode, ApiError> {
    let Path(forge) = forge?;
    let body = body_limit::whole(body, DELIVERY_BYTES_MAX).await?;
    Ok(status_of(repositories.receive_for_app(&forge, raw_delivery(&headers, &body)).await?))
}
