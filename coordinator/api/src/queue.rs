//! The queue: what waits in each pool, since when, and why.

use std::sync::Arc;

use axum::extract::State;
use axum::{Extension, Json};
use longshore_core::view::QueueView;
use longshore_http::ApiError;
use longshore_service::Service;
use longshore_service::caller::Caller;

pub(crate) async fn show(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
) -> Result<Json<QueueView>, ApiError> {
    Ok(Json(service.queue(&caller).await?))
}
