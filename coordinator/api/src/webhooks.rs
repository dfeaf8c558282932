//! [Webhooks](longshore_documents::webhooks): add, list, remove, and read the log of deliveries.

use std::sync::Arc;

use axum::Json;
use axum::extract::rejection::{JsonRejection, PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use longshore_documents::random;
use longshore_documents::webhooks::{StoredWebhook, WEBHOOKS_MAX, check_url};
use longshore_http::ApiError;
use longshore_protocol::process::wall_ms;
use longshore_service::{Service, ServiceError, paging};
use longshore_storage::store::documents::{Document, DocumentRange, Kind};
use longshore_wire::webhooks::{Delivery, DeliveryList, NewWebhook, Webhook, WebhookList, WebhookRequest};

use crate::page_query::Page;

pub(crate) async fn add(
    State(service): State<Arc<Service>>,
    request: Result<Json<WebhookRequest>, JsonRejection>,
) -> Result<(StatusCode, Json<NewWebhook>), ApiError> {
    let Json(WebhookRequest { url, events, tenant }) = request?;
    check_url(&url).map_err(ServiceError::BadRequest)?;
    if events.is_empty() {
        return Err(ServiceError::BadRequest("a webhook needs at least one event".to_owned()).into());
    }
    if all(&service).await?.len() >= WEBHOOKS_MAX as usize {
        return Err(ServiceError::TooLarge(format!("a fleet has at most {WEBHOOKS_MAX} webhooks")).into());
    }
    let webhook = Webhook { id: random::hex::<6>(), url, events, tenant, created_at_ms: wall_ms() };
    let stored = StoredWebhook { webhook, key: random::bytes() };
    service.save([((Kind::Webhook, stored.webhook.id.clone()), Some(Document::of(&stored, None)))].into()).await?;
    Ok((StatusCode::CREATED, Json(NewWebhook { secret: stored.secret(), webhook: stored.webhook })))
}

pub(crate) async fn list(State(service): State<Arc<Service>>) -> Result<Json<WebhookList>, ApiError> {
    Ok(Json(WebhookList { webhooks: all(&service).await?.into_iter().map(|stored| stored.webhook).collect() }))
}

/// What is in its queue is not sent any more, and expires.
pub(crate) async fn remove(
    State(service): State<Arc<Service>>,
    id: Result<Path<String>, PathRejection>,
) -> Result<StatusCode, ApiError> {
    let webhook = find(&service, &id?.0).await?;
    service.save([((Kind::Webhook, webhook.id), None)].into()).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn deliveries(
    State(service): State<Arc<Service>>,
    id: Result<Path<String>, PathRejection>,
    page: Result<Query<Page>, QueryRejection>,
) -> Result<Json<DeliveryList>, ApiError> {
    let Path(id) = id?;
    let Query(Page { limit, cursor }) = page?;
    let prefix = find(&service, &id).await?.prefix();
    let after = cursor.unwrap_or_default();
    let read =
        |limit| service.store.read_all(DocumentRange { kind: Kind::Delivery, prefix: &prefix, after: &after, limit });
    let (deliveries, next_cursor) = paging::page(limit, read, |last: &Delivery| last.id.clone()).await?;
    Ok(Json(DeliveryList { deliveries, next_cursor }))
}

async fn find(service: &Service, id: &str) -> Result<Webhook, ApiError> {
    let stored: Option<StoredWebhook> = service.store.read(Kind::Webhook, id).await?;
    Ok(stored.ok_or(ServiceError::NotFound("webhook"))?.webhook)
}

async fn all(service: &Service) -> Result<Vec<StoredWebhook>, ApiError> {
    Ok(service.store.read_all(DocumentRange::first(Kind::Webhook, u32::MAX)).await?)
}
