//! Health and metrics.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use longshore_http::ApiError;
use longshore_service::{Service, ServiceError};
use metrics_exporter_prometheus::PrometheusHandle;
use serde_json::json;

/// The liveness probe, which succeeds whenever the process is running.
pub(crate) async fn healthz() -> &'static str {
    "ok\n"
}

/// The readiness probe. Responds with 200 if runs can be submitted and executed: the broker and the store respond, and
/// this coordinator is the leader or knows the leader. Otherwise a 503 response says what is missing.
pub(crate) async fn readyz(State(service): State<Arc<Service>>) -> Response {
    let store = service.store.leader().await.is_ok();
    let (leading, broker) =
        service.live.as_ref().map_or((false, false), |live| (*live.leading.borrow(), (live.broker_connected)()));
    let leader = leading || service.other_leader().await.is_some();
    let ready = leader && broker && store;
    let status = if ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let what = json!({ "ready": ready, "leading": leading, "leader": leader, "broker": broker, "store": store });
    (status, Json(what)).into_response()
}

/// Renders the metrics in Prometheus's text format.
pub(crate) async fn metrics(
    State(service): State<Arc<Service>>,
    State(metrics): State<Option<PrometheusHandle>>,
) -> Result<Response, ApiError> {
    let metrics = metrics.ok_or(ServiceError::NotFound("page: this process records no metrics"))?;
    // Update this gauge when the metrics are scraped. The driver's writer task cannot update it, because that task does
    // not run on a standby coordinator.
    let connected = service.live.as_ref().is_some_and(|live| (live.broker_connected)());
    metrics::gauge!("longshore_broker_connected").set(u8::from(connected));
    // Put the format's version into the content type, where Prometheus looks for it.
    Ok(([(CONTENT_TYPE, "text/plain; version=0.0.4")], metrics.render()).into_response())
}
