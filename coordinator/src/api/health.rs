//! Health and metrics.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use serde_json::json;

use super::error::ApiError;
use super::state::ApiState;

/// The process is up.
pub(super) async fn healthz() -> &'static str {
    "ok\n"
}

/// 200 if runs can be submitted and executed: the broker and the store answer, and this coordinator leads or knows the
/// leader. 503 says what is missing.
pub(super) async fn readyz(State(state): State<Arc<ApiState>>) -> Response {
    let store = state.store.leader().await.is_ok();
    let (leading, broker) =
        state.live.as_ref().map_or((false, false), |live| (*live.leading.borrow(), (live.broker_connected)()));
    let leader = leading || state.other_leader().await.is_some();
    let ready = leader && broker && store;
    let status = if ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let what = json!({ "ready": ready, "leading": leading, "leader": leader, "broker": broker, "store": store });
    (status, Json(what)).into_response()
}

/// For Prometheus.
pub(super) async fn metrics(State(state): State<Arc<ApiState>>) -> Result<Response, ApiError> {
    let metrics = state.metrics.as_ref().ok_or(ApiError::NotFound("page: this process records no metrics"))?;
    // Not by the writer: a standby has none.
    let connected = state.live.as_ref().is_some_and(|live| (live.broker_connected)());
    metrics::gauge!("longshore_broker_connected").set(u8::from(connected));
    // Prometheus reads the format's version from the content type.
    Ok(([(CONTENT_TYPE, "text/plain; version=0.0.4")], metrics.render()).into_response())
}
