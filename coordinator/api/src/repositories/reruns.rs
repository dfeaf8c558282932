//! The webhook of GitHub Apps. A check's Re-run button retries or repeats its run, in the name of the person who clicks.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use longshore_http::{ApiError, body_limit};
use longshore_repositories::Repositories;
use longshore_repositories::deliveries::seen;
use longshore_repositories::forges::{Rerun, is_signed};
use longshore_service::{Service, ServiceError};
use longshore_storage::store::documents::Kind;
use longshore_wire::repositories::Repository;
use longshore_wire::repositories::note::Topic;
use longshore_wire::transport::{DELIVERY_BYTES_MAX, EVENT_HEADER, SIGNATURE_HEADER};

/// 202 if something runs again, 200 if there is nothing to do.
pub(crate) async fn receive(
    State(service): State<Arc<Service>>,
    State(repositories): State<Arc<Repositories>>,
    forge: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
    body: Body,
) -> Result<StatusCode, ApiError> {
    let Path(forge) = forge?;
    let body = body_limit::whole(body, DELIVERY_BYTES_MAX).await?;
    let header = |name| headers.get(name).map_or(&b""[..], HeaderValue::as_bytes);
    let secret = service.secrets.key().map(|key| key.app_webhook_secret(&forge));
    if !secret.is_some_and(|secret| is_signed(&secret, header(SIGNATURE_HEADER), &body)) {
        return Err(ServiceError::WrongSignature.into());
    }
    let rerun = Rerun::read(&String::from_utf8_lossy(header(EVENT_HEADER)), &body)
        .map_err(|error| ServiceError::BadRequest(format!("a delivery is not the JSON of its event ({error})")))?;
    let Some(rerun) = rerun else { return Ok(StatusCode::OK) };
    let is_meant = |it: &Repository| it.forge_id() == forge && it.identity.is_some_and(|it| it.id == rerun.repository);
    let Some(repository) = service.all_repositories().await?.into_iter().find(is_meant) else {
        return Ok(StatusCode::OK);
    };
    let (seen_id, seen) = seen(&repository.id, &body);
    if service.store.document(Kind::SeenDelivery, &seen_id).await?.is_some() {
        return Ok(StatusCode::OK);
    }
    match repositories.rerun(&repository, rerun).await {
        Ok(()) => Ok(service.save(seen).await.map(|()| StatusCode::ACCEPTED)?),
        // One click can name several checks of the same run.
        Err(ServiceError::RunOpen) => Ok(StatusCode::OK),
        Err(error) => {
            // GitHub does not show our answer to the person who has clicked.
            repositories
                .note(&repository.id, Topic::Delivery, &format!("a check could not be run again: {error}"))
                .await;
            Err(error.into())
        }
    }
}
