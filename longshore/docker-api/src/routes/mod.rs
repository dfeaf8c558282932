//! The routes of Docker's API, without their version prefix.

mod archives;
mod commands;
mod containers;
mod describe;
mod images;
mod lists;
mod output;
mod request;
mod streams;
mod system;

use std::sync::Arc;

use axum::Router;
use axum::routing::{delete, get, post};

use crate::table::Table;

pub(crate) fn router(table: Arc<Table>) -> Router {
    Router::new()
        .route("/_ping", get(system::ping))
        .route("/version", get(system::version))
        .route("/info", get(system::info))
        .route("/networks", get(system::networks))
        .route("/images/json", get(images::list))
        .route("/images/create", post(images::pull))
        .route("/images/{*name}", get(images::inspect).delete(images::remove))
        .route("/containers/json", get(lists::list))
        .route("/containers/prune", post(lists::prune))
        .route("/containers/create", post(containers::create))
        .route("/containers/{name}", delete(containers::remove))
        .route("/containers/{name}/json", get(describe::inspect))
        .route("/containers/{name}/start", post(containers::start))
        .route("/containers/{name}/stop", post(containers::stop))
        .route("/containers/{name}/restart", post(containers::restart))
        .route("/containers/{name}/kill", post(containers::kill))
        .route("/containers/{name}/wait", post(containers::wait))
        .route("/containers/{name}/rename", post(containers::rename))
        .route("/containers/{name}/resize", post(containers::resize))
        .route("/containers/{name}/attach", post(output::attach))
        .route("/containers/{name}/logs", get(output::logs))
        .route("/containers/{name}/archive", get(archives::read).put(archives::write))
        .route("/containers/{name}/exec", post(commands::create))
        .route("/exec/{id}/start", post(commands::start))
        .route("/exec/{id}/resize", post(commands::resize))
        .route("/exec/{id}/json", get(commands::inspect))
        .fallback(system::not_served)
        .method_not_allowed_fallback(system::not_served)
        .with_state(table)
}
