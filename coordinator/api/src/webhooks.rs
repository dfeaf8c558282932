//! [Webhooks](longshore_documents::webhooks): add, list, remove, and read the log of deliveries.

use std::sync::Arc;

use axum::Json;
use axum::extract::rejection::{JsonRejection, PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use longshore_http::ApiError;
use longshore_service::Service;
use longshore_wire::webhooks::{DeliveryList, NewWebhook, WebhookList, WebhookRequest};

use crate::page_query::Page;

pub(crate) async fn add(
    State(service): State<Arc<Service>>,
    request: Result<Json<WebhookRequest>, JsonRejection>,
) -> Result<(StatusCode, Json<NewWebhook>), ApiError> {
    Ok((StatusCode::CREATED, Json(service.add_webhook(request?.0).await?)))
}

pub(crate) async fn list(State(service): State<Arc<Service>>) -> Result<Json<WebhookList>, ApiError> {
    Ok(Json(service.list_webhooks().await?))
}

pub(crate) async fn remove(
    State(service): State<Arc<Service>>,
    id: Result<Path<String>, PathRejection>,
) -> Result<StatusCode, ApiError> {
    service.remove_webhook(&id?.0).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn deliveries(
    State(service): State<Arc<Service>>,
    id: Result<Path<String>, PathRejection>,
    page: Result<Query<Page>, QueryRejection>,
) -> Result<Json<DeliveryList>, ApiError> {
    let Path(id) = id?;
    let Query(Page { limit, cursor }) = page?;
    Ok(Json(service.webhook_deliveries(&id, limit, cursor.as_deref()).await?))
}
