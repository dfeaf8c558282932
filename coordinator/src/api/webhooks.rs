//! [Webhooks](crate::webhooks): add, list, remove, and read the log of deliveries.

use std::sync::Arc;

use axum::Json;
use axum::extract::rejection::{JsonRejection, PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use longshore_protocol::process::wall_ms;

use super::error::ApiError;
use super::paging::{self, Page};
use super::state::ApiState;
use super::types::{DeliveryList, NewWebhook, WebhookList, WebhookRequest};
use crate::random;
use crate::store::documents::{Document, DocumentRange, Kind};
use crate::webhooks::{Delivery, StoredWebhook, WEBHOOKS_MAX, Webhook, check_url};

pub(super) async fn add(
    State(state): State<Arc<ApiState>>,
    request: Result<Json<WebhookRequest>, JsonRejection>,
) -> Result<(StatusCode, Json<NewWebhook>), ApiError> {
    let Json(WebhookRequest { url, events, tenant }) = request?;
    check_url(&url).map_err(ApiError::BadRequest)?;
    if events.is_empty() {
        return Err(ApiError::BadRequest("a webhook needs at least one event".to_owned()));
    }
    if all(&state).await?.len() >= WEBHOOKS_MAX as usize {
        return Err(ApiError::TooLarge(format!("a fleet has at most {WEBHOOKS_MAX} webhooks")));
    }
    let webhook = Webhook { id: random::hex::<6>(), url, events, tenant, created_at_ms: wall_ms() };
    let stored = StoredWebhook { webhook, key: random::bytes() };
    state.save([((Kind::Webhook, stored.webhook.id.clone()), Some(Document::of(&stored, None)))].into()).await?;
    Ok((StatusCode::CREATED, Json(NewWebhook { secret: stored.secret(), webhook: stored.webhook })))
}

pub(super) async fn list(State(state): State<Arc<ApiState>>) -> Result<Json<WebhookList>, ApiError> {
    Ok(Json(WebhookList { webhooks: all(&state).await?.into_iter().map(|stored| stored.webhook).collect() }))
}

/// What is in its queue is not sent any more, and expires.
pub(super) async fn remove(
    State(state): State<Arc<ApiState>>,
    id: Result<Path<String>, PathRejection>,
) -> Result<StatusCode, ApiError> {
    let webhook = find(&state, &id?.0).await?;
    state.save([((Kind::Webhook, webhook.id), None)].into()).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn deliveries(
    State(state): State<Arc<ApiState>>,
    id: Result<Path<String>, PathRejection>,
    page: Result<Query<Page>, QueryRejection>,
) -> Result<Json<DeliveryList>, ApiError> {
    let (Path(id), Query(Page { limit, cursor })) = (id?, page?);
    let (prefix, after) = (find(&state, &id).await?.prefix(), cursor.unwrap_or_default());
    let read =
        |limit| state.store.read_all(DocumentRange { kind: Kind::Delivery, prefix: &prefix, after: &after, limit });
    let (deliveries, next_cursor) = paging::page(limit, read, |last: &Delivery| last.id.clone()).await?;
    Ok(Json(DeliveryList { deliveries, next_cursor }))
}

async fn find(state: &ApiState, id: &str) -> Result<Webhook, ApiError> {
    let stored: Option<StoredWebhook> = state.store.read(Kind::Webhook, id).await?;
    Ok(stored.ok_or(ApiError::NotFound("webhook"))?.webhook)
}

async fn all(state: &ApiState) -> Result<Vec<StoredWebhook>, ApiError> {
    Ok(state.store.read_all(DocumentRange::first(Kind::Webhook, u32::MAX)).await?)
}
