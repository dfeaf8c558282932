//! The webhook of a repository: a delivery is verified, stored and answered. Its [watcher](longshore_ci) works on it.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use longshore_documents::repositories::StoredRepository;
use longshore_http::{ApiError, body_limit};
use longshore_protocol::process::ordered_id;
use longshore_repositories::Repositories;
use longshore_repositories::deliveries::seen;
use longshore_repositories::forges::{Delivery, Hint, is_signed};
use longshore_service::{Service, ServiceError};
use longshore_storage::store::documents::{Document, Kind};
use longshore_wire::format;
use longshore_wire::repositories::note::Topic;
use longshore_wire::transport::{DELIVERY_BYTES_MAX, EVENT_HEADER, SIGNATURE_HEADER};

/// 202 if it is stored, 200 if there is nothing to do.
pub(crate) async fn receive(
    State(service): State<Arc<Service>>,
    State(repositories): State<Arc<Repositories>>,
    id: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
    body: Body,
) -> Result<StatusCode, ApiError> {
    let Path(id) = id?;
    let stored: StoredRepository =
        service.store.read(Kind::Repository, &id).await?.ok_or(ServiceError::NotFound("repository"))?;
    let credentials =
        stored.credentials(service.secrets.key()).map_err(|reason| ServiceError::Internal(reason.to_owned()))?;
    let body = body_limit::whole(body, DELIVERY_BYTES_MAX).await;
    if let Err(ApiError::Service(ServiceError::TooLarge(_))) = body {
        let limit = format::bytes(DELIVERY_BYTES_MAX as u64);
        repositories
            .note(&id, Topic::Delivery, &format!("a delivery of more than {limit} was refused; {CATCH_UP}"))
            .await;
    }
    let body = body?;
    let header = |name| headers.get(name).map_or(&b""[..], HeaderValue::as_bytes);
    if !is_signed(&credentials.webhook_secret, header(SIGNATURE_HEADER), &body) {
        let hint = "if the forge has sent it, add the repository again";
        repositories
            .note(&id, Topic::Signature, &format!("a delivery with a wrong signature was refused; {hint}"))
            .await;
        return Err(ServiceError::WrongSignature.into());
    }
    let hint = match Hint::read(&String::from_utf8_lossy(header(EVENT_HEADER)), &body) {
        Ok(Some(hint)) => hint,
        Ok(None) => return Ok(StatusCode::OK),
        Err(error) => {
            let message = format!("a delivery is not the JSON of its event ({error}); {CATCH_UP}");
            repositories.note(&id, Topic::Delivery, &message).await;
            return Err(ServiceError::BadRequest(message).into());
        }
    };
    let (seen_id, mut changes) = seen(&id, &body);
    if service.store.document(Kind::SeenDelivery, &seen_id).await?.is_some() {
        repositories.note(&id, Topic::Replay, "a delivery came again, and was ignored").await;
        return Ok(StatusCode::OK);
    }
    let delivery = Delivery { id: format!("{id}/{}", ordered_id().simple()), hint };
    changes.insert((Kind::ForgeDelivery, delivery.id.clone()), Some(Document::of(&delivery, None)));
    service.save(changes).await?;
    Ok(StatusCode::ACCEPTED)
}

const CATCH_UP: &str = "the next comparison of refs finds its commit";
