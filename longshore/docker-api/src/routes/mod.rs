//! The routes of Docker's API, without their version prefix.

mod archives;
mod commands;
mod containers;
mod describe;
mod detach;
mod events;
mod images;
mod lists;
mod networks;
mod output;
mod request;
mod streams;
mod system;

use std::sync::Arc;

use axum::Router;
use axum::middleware::from_fn_with_state;
use axum::routing::{delete, get, post, put};

use crate::table::Table;

pub(crate) fn router(table: Arc<Table>) -> Router {
    // Each route has the query parameters that it serves, and any other is refused. A few of them ask for what is
    // done anyway (`digests`, `noOverwriteDirNonDir`, `noprune`, `v`, `verbose`, and `all` for images), and `size` asks
    // for a figure that describes a host. Client libraries add `hijack`, `only_ids` and `trunc_cmd` for their own use.
    let routes = [
        ("/_ping", get(system::ping), ""),
        ("/version", get(system::version), ""),
        ("/info", get(system::info), ""),
        ("/events", get(events::follow), "filters"),
        ("/volumes", get(system::volumes), "filters"),
        ("/networks", get(networks::list), "filters"),
        ("/networks/create", post(networks::create), ""),
        ("/networks/{name}", get(networks::inspect), "scope verbose"),
        ("/networks/{name}", delete(networks::remove), ""),
        ("/images/json", get(images::list), "all digests filters only_ids"),
        ("/images/create", post(images::pull), "fromImage platform tag"),
        ("/images/{*name}", get(images::inspect), ""),
        ("/images/{*name}", post(images::tag), "force repo tag"),
        ("/images/{*name}", delete(images::remove), "force noprune"),
        ("/containers/json", get(lists::list), "all filters limit size trunc_cmd"),
        ("/containers/prune", post(lists::prune), "filters"),
        ("/containers/create", post(containers::create), "name platform"),
        ("/containers/{name}", delete(containers::remove), "force v"),
        ("/containers/{name}/json", get(describe::inspect), "size"),
        ("/containers/{name}/start", post(containers::start), ""),
        ("/containers/{name}/stop", post(containers::stop), "signal t"),
        ("/containers/{name}/restart", post(containers::restart), "signal t"),
        ("/containers/{name}/kill", post(containers::kill), "signal"),
        ("/containers/{name}/pause", post(containers::pause), ""),
        ("/containers/{name}/unpause", post(containers::unpause), ""),
        ("/containers/{name}/wait", post(containers::wait), "condition"),
        ("/containers/{name}/rename", post(containers::rename), "name"),
        ("/containers/{name}/resize", post(containers::resize), "h w"),
        ("/containers/{name}/attach", post(output::attach), "detachKeys hijack logs stderr stdin stdout stream"),
        ("/containers/{name}/logs", get(output::logs), "follow since stderr stdout tail timestamps until"),
        ("/containers/{name}/archive", get(archives::read), "path"),
        ("/containers/{name}/archive", put(archives::write), "copyUIDGID noOverwriteDirNonDir path"),
        ("/containers/{name}/exec", post(commands::create), ""),
        ("/exec/{id}/start", post(commands::start), ""),
        ("/exec/{id}/resize", post(commands::resize), "h w"),
        ("/exec/{id}/json", get(commands::inspect), ""),
    ];
    let router = routes.into_iter().fold(Router::new(), |router, (path, handler, served)| {
        router.route(path, handler.route_layer(from_fn_with_state(served, request::check_query)))
    });
    router.fallback(system::not_served).method_not_allowed_fallback(system::not_served).with_state(table)
}
