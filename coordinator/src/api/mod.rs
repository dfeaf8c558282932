//! The HTTP API: JSON, errors as [`types::ErrorBody`], streams as server-sent events, logs also as they are stored.
//!
//! | request | answer |
//! |---|---|
//! | `POST /v1/runs` | [`submit`]: takes a run; 201, or 200 for a repeat |
//! | `POST /v2/runs` | the same. A coordinator that would ignore newer keys of a pipeline lacks this route (P28) |
//! | `GET /v1/runs`, `GET /v1/runs/{run}`, `POST …/cancel` | [`runs`] |
//! | `POST /v1/runs/{run}/retry` | [`retry`]: 202, or 409 if there is nothing to retry |
//! | `POST /v1/runs/{run}/steps/{step}/cancel`, `GET …/why`, `GET …/outputs` | [`steps`] |
//! | `GET /v1/runs/{run}/events` | [`events`]: changes, as SSE with `Last-Event-ID` |
//! | `GET /v1/runs/{run}/logs` | [`logs`]: raw bytes; SSE, or [`parts`], with `Last-Event-ID` |
//! | `GET /v1/secrets`, `PUT`, `DELETE /v1/secrets/{name}` | [`secrets`] |
//! | `GET /v1/workers` | [`runs::workers`] |
//! | `GET /v1/snapshots`, `POST /v1/gc`, `POST /v1/runs/{run}/pin`, `…/unpin` | [`cleanup`] |
//! | `HEAD`, `GET`, `PUT /v1/blobs/{hash}`, `POST /v1/blobs/layers` | [`blobs`] |
//! | `GET /healthz`, `/readyz`, `/metrics` | [`health`] |
//!
//! A token sees the runs of its tenant; runs of others are `not_found`. Every token sees what the fleet shares:
//! workers, metrics and blobs. Workers belong to no tenant and fetch blobs. A blob's name is the hash of its content, so
//! only those who have the content, or a job that uses it, know the name.
//!
//! Leader and standbys answer reads from the store. Writes need the leader's driver; standbys [`forward`] them.

mod auth;
mod blobs;
mod cleanup;
mod error;
mod events;
mod forward;
mod forwarder;
mod health;
mod log_stream;
mod logs;
mod retry;
mod runs;
mod secrets;
mod state;
mod steps;
mod submit;
mod tokens;
pub mod types;

use std::sync::Arc;

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::middleware::from_fn_with_state;
use axum::routing::{get, post, put};

pub use crate::logs::parts;
pub use error::ApiError;
pub(crate) use forwarder::Forwarder;
pub(crate) use state::{ApiState, Live};
pub use tokens::Tokens;

/// Every route.
pub(crate) fn router(state: ApiState) -> Router {
    // Shared, because each request clones it once for each layer and handler.
    let state = Arc::new(state);
    let guarded = Router::new()
        .route("/v1/runs", post(submit::submit).get(runs::list))
        .route("/v2/runs", post(submit::submit))
        .route("/v1/runs/{run}", get(runs::show))
        .route("/v1/runs/{run}/cancel", post(runs::cancel))
        .route("/v1/runs/{run}/retry", post(retry::retry))
        .route("/v1/runs/{run}/steps/{step}/cancel", post(steps::cancel))
        .route("/v1/runs/{run}/steps/{step}/why", get(steps::why))
        .route("/v1/runs/{run}/steps/{step}/outputs", get(steps::outputs))
        .route("/v1/runs/{run}/events", get(events::follow))
        .route("/v1/runs/{run}/logs", get(logs::logs))
        .route("/v1/runs/{run}/pin", post(cleanup::pin::<true>))
        .route("/v1/runs/{run}/unpin", post(cleanup::pin::<false>))
        .route("/v1/secrets", get(secrets::list))
        .route("/v1/secrets/{name}", put(secrets::set).delete(secrets::remove))
        .route("/v1/snapshots", get(cleanup::snapshots))
        .route("/v1/gc", post(cleanup::gc))
        .route("/v1/workers", get(runs::workers))
        // A blob is streamed to disk and has a limit of its own.
        .route("/v1/blobs/{hash}", get(blobs::get).head(blobs::head).put(blobs::put).layer(DefaultBodyLimit::disable()))
        .route("/v1/blobs/layers", post(blobs::post_layer).layer(DefaultBodyLimit::disable()))
        .route("/metrics", get(health::metrics))
        .layer(from_fn_with_state(state.clone(), forward::forward))
        .layer(from_fn_with_state(state.clone(), auth::authenticate))
        .layer(DefaultBodyLimit::max(types::BODY_BYTES_MAX));
    let open = Router::new().route("/healthz", get(health::healthz)).route("/readyz", get(health::readyz));
    guarded.merge(open).fallback(async || ApiError::NotFound("page")).with_state(state)
}
