//! The HTTP API: JSON, errors as [`types::Problem`], streams as server-sent events, logs also as they are stored.
//!
//! [`routes`] is the list of all routes, each with its scope and its handler. The router and the [`openapi`] document
//! are both made from it. A request passes [`auth`] (who is it?), [`forward`] (is it for the leader?), the check of its
//! scope, [`warnings`], and then its handler.
//!
//! A token sees the runs and blobs of its tenant; those of others are `not_found`. Workers and metrics are the whole
//! fleet's. [`visitors`] have no token, and see only repositories.
//!
//! Leader and standbys answer reads from the store. Writes need the leader's driver.

mod audience;
mod audit;
pub(crate) mod auth;
mod blobs;
pub(crate) mod body_limit;
mod checkouts;
mod cleanup;
mod debug;
mod deliveries;
mod error;
mod events;
mod excerpts;
pub(crate) mod find;
pub(crate) mod forward;
pub(crate) mod forwarder;
mod health;
mod late_approval;
mod log_events;
mod log_lines;
mod log_stream;
mod logs;
pub(crate) mod openapi;
pub(crate) mod origin;
pub(crate) mod outputs;
mod paging;
mod passes;
pub(crate) mod pipelines;
pub(crate) mod policy;
pub(crate) mod port;
mod relay;
mod repeat;
mod reports;
pub(crate) mod repositories;
mod reruns;
mod results;
mod retry;
mod route;
mod routes;
pub(crate) mod runs;
mod schemas;
mod secrets;
mod state;
pub(crate) mod steps;
pub(crate) mod submit;
mod tokens;
pub(crate) mod tunnel;
pub mod types;
mod visitors;
mod wake;
pub(crate) mod warnings;
mod webhooks;
mod workers;

use std::sync::Arc;

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::middleware::{from_fn_with_state, map_response};

pub use crate::logs::parts;
pub use error::ApiError;
pub(crate) use forwarder::Forwarder;
pub(crate) use state::{ApiState, Live};

/// Every route. The state is shared, because each request clones it once for each layer and handler.
pub(crate) fn router(state: Arc<ApiState>) -> Router {
    let (mut open, mut guarded) = (Router::new(), Router::new());
    for route in routes::all() {
        if route.scopes.is_empty() {
            open = open.route(route.path, route.handler);
        } else {
            let check = from_fn_with_state(route.scopes, auth::check_scopes);
            let warn = from_fn_with_state(warnings::KnownParameters::of(route.queries), warnings::collect);
            let handler = match route.body_bytes_max {
                Some(bytes_max) => route.handler.route_layer(from_fn_with_state(bytes_max, body_limit::read)),
                None => route.handler,
            };
            guarded = guarded.route(route.path, handler.route_layer((check, warn)));
        }
    }
    let open = open.route_layer(from_fn_with_state(state.clone(), forward::forward));
    let guarded = guarded
        .method_not_allowed_fallback(async || ApiError::MethodNotAllowed)
        .layer(from_fn_with_state(state.clone(), forward::forward))
        .layer(from_fn_with_state(state.clone(), auth::authenticate))
        // Each route has its own.
        .layer(DefaultBodyLimit::disable());
    guarded.merge(open).route_layer(map_response(origin::protect)).with_state(state)
}
