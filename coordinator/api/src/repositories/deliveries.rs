//! The route to which a Git host delivers the events of a repository.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use longshore_http::{ApiError, body_limit};
use longshore_repositories::Repositories;
use longshore_repositories::deliveries::{RawDelivery, Receipt};
use longshore_service::ServiceError;
use longshore_wire::transport::{DELIVERY_BYTES_MAX, EVENT_HEADER, SIGNATURE_HEADER};

/// Receives a webhook delivery. Responds with 202 if the delivery was queued, and with 200 if there is nothing to do.
pub(crate) async fn receive(
    State(repositories): State<Arc<Repositories>>,
    id: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
    body: Body,
) -> Result<StatusCode, ApiError> {
    let Path(id) = id?;
    let hook = repositories.hook(&id).await?;
    let body = body_limit::whole(body, DELIVERY_BYTES_MAX).await;
    if let Err(ApiError::Service(ServiceError::TooLarge(_))) = body {
        hook.note_too_large().await;
    }
    let body = body?;
    Ok(status_of(hook.receive(raw_delivery(&headers, &body)).await?))
}

pub(super) fn raw_delivery<'a>(headers: &'a HeaderMap, body: &'a [u8]) -> RawDelivery<'a> {
    let header = |name| headers.get(name).map_or(&b""[..], HeaderValue::as_bytes);
    RawDelivery { event: header(EVENT_HEADER), signature: header(SIGNATURE_HEADER), body }
}

pub(super) fn status_of(receipt: Receipt) -> StatusCode {
    match receipt {
        Receipt::Accepted => StatusCode::ACCEPTED,
        Receipt::Ignored => StatusCode::OK,
    }
}
