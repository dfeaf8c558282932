//! The HTTP API. Bodies are JSON, errors are problem details, and streams are server-sent events. Logs are also
//! available in their stored form.
//!
//! `routes` lists every route with its scopes and its handler. Both the router and the [`openapi`] document are built
//! from that list. A request is [authenticated](longshore_http::auth), [forwarded](forward) if it needs the leader,
//! checked for its scope, checked for unknown parameters (`warnings`), and then handled. Handlers translate between
//! HTTP and the [`Service`], with one module for each resource.
//!
//! A token sees the runs and blobs of its own tenant, and gets `not_found` for any others. Workers and metrics belong
//! to the whole fleet. Visitors, who have no token, see only repositories.
//!
//! Both the leader and the standbys serve reads from the store. Writes need the leader's driver.

mod audit;
mod blobs;
mod cleanup;
mod debug;
mod events;
mod excerpts;
mod health;
mod id_tokens;
mod logs;
pub mod openapi;
mod outputs;
mod page_query;
mod passes;
mod pipelines;
mod policy;
mod queue;
mod repeat;
mod reports;
mod repositories;
mod results;
mod retry;
mod route;
mod routes;
mod runs;
mod schemas;
mod secrets;
mod state;
mod steps;
mod submit;
mod tokens;
mod warnings;
mod webhooks;
mod workers;

use std::sync::Arc;

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::middleware::{from_fn_with_state, map_response};
use longshore_http::auth::{authenticate, check_scopes};
use longshore_http::forwarder::Forwarder;
use longshore_http::{ApiError, body_limit, forward, origin};
use longshore_repositories::Repositories;
use longshore_service::Service;
use metrics_exporter_prometheus::PrometheusHandle;

use self::debug::relay::Sessions;
use self::logs::LogFollowers;
use self::state::ApiState;

/// Builds the router with all routes. The state's parts are reference-counted, because each request clones the state
/// for every layer and handler.
pub fn router(
    service: Arc<Service>,
    repositories: Arc<Repositories>,
    forwarder: Option<Forwarder>,
    metrics: Option<PrometheusHandle>,
) -> Router {
    let followers = Arc::new(LogFollowers::new(forwarder.clone()));
    let mut open = Router::new();
    let mut guarded = Router::new();
    for route in routes::all() {
        if route.scopes.is_empty() {
            open = open.route(route.path, route.handler);
        } else {
            let check = from_fn_with_state(route.scopes, check_scopes);
            let warn = from_fn_with_state(warnings::KnownParameters::of(route.queries), warnings::collect);
            let handler = match route.body_bytes_max {
                Some(bytes_max) => route.handler.route_layer(from_fn_with_state(bytes_max, body_limit::read)),
                None => route.handler,
            };
            guarded = guarded.route(route.path, handler.route_layer((check, warn)));
        }
    }
    let open = open.route_layer(from_fn_with_state(forwarder.clone(), forward::forward));
    let guarded = guarded
        .method_not_allowed_fallback(async || ApiError::MethodNotAllowed)
        .layer(from_fn_with_state(forwarder, forward::forward))
        .layer(from_fn_with_state(Arc::clone(&service), authenticate))
        // Disable axum's default body limit, because each route sets its own.
        .layer(DefaultBodyLimit::disable());
    let state = ApiState { service, repositories, metrics, sessions: Sessions::default(), followers };
    guarded.merge(open).route_layer(map_response(origin::protect)).with_state(state)
}
