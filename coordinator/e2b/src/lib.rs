//! E2B's protocol, as a thin layer over [`sandboxes`](longshore_sandboxes), so that its SDKs work unchanged.
//!
//! | module | what it does |
//! |---|---|
//! | `gateway` | separates E2B's requests from Longshore's own, and forwards them to the leader |
//! | `sandboxes`, `templates`, `key` | serve E2B's API, whose requests carry an API key |
//! | `dispatch`, `inside` | route the requests that go into one sandbox, which carry its access token |
//! | `process`, `filesystem`, `rpc` | serve the RPCs for processes and directories |
//! | `calls` | passes on the calls of `longshore docker`, which E2B's protocol cannot express |
//! | `files`, `gzip` | upload and download files |
//! | `ports`, `domain` | proxy requests to a server in a sandbox, and give its port a host name |
//! | `settings`, `network` | parse the settings that a client asks for |
//! | `idempotency` | replays the response to a repeated request |
//! | `link` | accepts the connection through which the leader reaches a worker's sandboxes |
//! | `error` | turns errors into the responses that the SDKs expect |

mod calls;
mod dispatch;
mod domain;
mod error;
mod files;
mod filesystem;
mod gateway;
mod gzip;
mod idempotency;
mod inside;
mod key;
mod link;
mod network;
mod ports;
mod process;
mod rpc;
mod sandboxes;
mod settings;
mod templates;

use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::extract::DefaultBodyLimit;
use axum::middleware::from_fn_with_state;
use axum::routing::{delete, get, post, put};
use jiff::Timestamp;
use longshore_http::body_limit;
use longshore_sandboxes::Sandboxes;
use serde::de::DeserializeOwned;

use self::error::Refusal;
pub use self::gateway::before;

/// The maximum body size of an API request. Requests with a template's steps are the largest.
const BODY_BYTES_MAX: usize = 1 << 20;

/// The routes of E2B's API that are served. Each request has its [`Caller`](longshore_service::caller::Caller).
fn api(sandboxes: Arc<Sandboxes>) -> Router {
    Router::new()
        .route("/sandboxes", post(sandboxes::create).get(sandboxes::list::<true>))
        .route("/v2/sandboxes", post(sandboxes::create).get(sandboxes::list::<false>))
        .route("/sandboxes/{id}", get(sandboxes::show).delete(sandboxes::kill))
        .route("/sandboxes/{id}/timeout", post(sandboxes::set_timeout))
        .route("/sandboxes/{id}/pause", post(sandboxes::pause))
        .route("/sandboxes/{id}/resume", post(sandboxes::connect))
        .route("/sandboxes/{id}/connect", post(sandboxes::connect))
        .route("/v2/sandboxes/{id}/connect", post(sandboxes::connect))
        .route("/sandboxes/{id}/network", put(sandboxes::set_network))
        .route("/sandboxes/{id}/metrics", get(sandboxes::metrics))
        .route("/sandboxes/{id}/fork", post(sandboxes::fork))
        .route("/sandboxes/{id}/snapshots", post(templates::snapshot))
        .route("/sandboxes/{id}/calls", post(calls::call))
        .route("/sandboxes/{id}/program", get(calls::program))
        .route("/snapshots", get(templates::list_snapshots))
        .route("/v3/templates", post(templates::announce))
        .route("/templates/aliases/{name}", get(templates::alias))
        .route("/templates/tags", post(templates::add_tags).delete(templates::remove_tags))
        .route("/templates/{name}", delete(templates::remove))
        .route("/templates/{name}/tags", get(templates::tags))
        .route("/templates/{name}/files/{hash}", get(templates::files))
        .route("/v2/templates/{name}/builds/{build}", post(templates::start))
        .route("/templates/{name}/builds/{build}/status", get(templates::status))
        .route_layer(from_fn_with_state(idempotency::Keys::new(Arc::clone(&sandboxes)), idempotency::once))
        .route_layer(from_fn_with_state(BODY_BYTES_MAX, body_limit::read))
        .route("/uploads/{secret}", put(templates::upload))
        .fallback(async |method: axum::http::Method, uri: axum::http::Uri| Refusal::not_served(&method, uri.path()))
        .method_not_allowed_fallback(async |method: axum::http::Method, uri: axum::http::Uri| {
            Refusal::not_served(&method, uri.path())
        })
        .layer(DefaultBodyLimit::disable())
        .with_state(sandboxes)
}

/// Parses a JSON body. An empty body counts as `{}`.
fn parse<T: DeserializeOwned>(body: &Bytes) -> Result<T, Refusal> {
    serde_json::from_slice(if body.is_empty() { b"{}" } else { body })
        .map_err(|error| Refusal::invalid(format!("the request: {error}")))
}

fn timestamp(ms: impl TryInto<i64>) -> String {
    ms.try_into().ok().and_then(|ms| Timestamp::from_millisecond(ms).ok()).unwrap_or_default().to_string()
}
