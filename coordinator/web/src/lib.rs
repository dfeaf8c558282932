//! The web UI: server-rendered HTML, and small scripts for live updates and logs.
//!
//! A page calls the same [`Service`] as the API, with the same [`Caller`](longshore_service::caller::Caller). Its
//! buttons are plain forms.
//!
//! * [`runs`], [`run`], [`step`], [`rows`], [`matrix`], [`trend`], [`repositories`], [`sandboxes`], [`queue`],
//!   [`workers`] with their [`worker_table`], [`submit`] and [`reference`] are the pages, [`session`] and
//!   [`forge_sign_in`] sign in and out, and a [`badge`] is embedded in other sites;
//! * a run's pages share a [`frame`], and lead to its other [`tabs`]; a log has the [`step_list`] beside it, and a
//!   [`test_list`]; a [`row`] and a [`comparison`] show an [`answer`], and a sandbox its [`commands`];
//! * [`progress`], [`failures`] and [`table`] are what rows and matrices have in common;
//! * [`graph`], [`timeline`] with its [`critical_path`] and [`grid`] lay out the diagrams of a run, [`status`] names
//!   states, [`history`] and [`usual`] compare with the past; [`summaries`] are what steps wrote as [`markdown`];
//! * [`render`] fills the templates in `coordinator/web/templates`, [`assets`] serves the static files.

mod answer;
mod assets;
mod badge;
mod commands;
mod comparison;
mod critical_path;
mod failures;
mod forge_sign_in;
mod frame;
mod graph;
mod grid;
mod history;
mod job;
mod markdown;
mod matrix;
mod progress;
mod queue;
mod reference;
mod render;
mod repositories;
mod row;
mod rows;
mod run;
mod runs;
mod sandboxes;
mod session;
mod state;
mod status;
mod step;
mod step_list;
mod submit;
mod summaries;
mod table;
mod tabs;
mod test_list;
mod timeline;
mod trend;
mod usual;
mod worker_table;
mod workers;

use std::sync::Arc;

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::handler::Handler as _;
use axum::http::HeaderMap;
use axum::middleware::{from_fn, from_fn_with_state, map_response};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use longshore_http::forward::forward;
use longshore_http::forwarder::Forwarder;
use longshore_http::{ApiError, body_limit, origin};
use longshore_pipeline::FILE_BYTES_MAX;
use longshore_repositories::Repositories;
use longshore_service::{Service, ServiceError};
use longshore_wire::transport::START_BYTES_MAX;

use self::render::ErrorPage;
pub use self::state::OpenApi;
use self::state::WebState;

/// The maximum size of a form's body. URL encoding can turn each byte of a pipeline file into three.
const FORM_BYTES_MAX: usize = 4 * FILE_BYTES_MAX;

/// The routes of the web UI.
pub fn router(
    service: Arc<Service>,
    repositories: Arc<Repositories>,
    forwarder: Option<Forwarder>,
    openapi: OpenApi,
) -> Router {
    let to_leader = from_fn_with_state(forwarder, forward);
    let signed_in = Router::new()
        .route("/", get(runs::list))
        .route("/runs/{run}", get(run::show))
        .route("/runs/{run}/cancel", post(run::cancel))
        .route("/runs/{run}/retry", post(run::retry))
        .route("/runs/{run}/repeat", post(run::repeat))
        .route("/runs/{run}/history", get(trend::show))
        .route("/runs/{run}/{tab}", get(tabs::show))
        .route("/runs/{run}/steps/{step}", get(step::show))
        .route("/runs/{run}/steps/{step}/cancel", post(step::cancel))
        .route("/runs/{run}/steps/{step}/approve", post(step::approve))
        .route("/runs/{run}/steps/{step}/retry", post(step::retry))
        .route("/runs/{run}/steps/{step}/files", get(step::files))
        .route("/runs/{run}/matrices/{name}", get(matrix::show))
        .route(
            "/submit",
            get(submit::form).post(submit::submit).route_layer(from_fn_with_state(FORM_BYTES_MAX, body_limit::read)),
        )
        .route("/repositories", get(repositories::list))
        .route("/repositories/{id}", get(repositories::show))
        .route("/repositories/{id}/tests", get(repositories::tests))
        .route(
            "/repositories/{id}/events",
            post(repositories::start).route_layer(from_fn_with_state(START_BYTES_MAX, body_limit::read)),
        )
        .route("/repositories/{id}/events/{event}", get(repositories::event))
        .route("/repositories/{id}/approvals", post(repositories::approve))
        .route("/sandboxes", get(sandboxes::list))
        .route("/sandboxes/{id}", get(sandboxes::show))
        .route("/queue", get(queue::show))
        .route("/workers", get(workers::list))
        .route("/workers/{worker}", get(workers::show))
        .route("/workers/{worker}/drain", post(workers::drain::<true>))
        .route("/workers/{worker}/undrain", post(workers::drain::<false>))
        .route("/api", get(reference::show))
        .route("/sign-out", post(session::sign_out))
        .route_layer(to_leader.clone())
        .route_layer(from_fn_with_state(Arc::clone(&service), session::require))
        .layer(DefaultBodyLimit::max(FORM_BYTES_MAX));
    let check_sign_in = from_fn_with_state(Arc::clone(&service), session::check_sign_in);
    let sign_in = post(session::sign_in).route_layer(to_leader.clone()).route_layer(check_sign_in);
    let open = Router::new()
        .route("/sign-in", sign_in.get(session::form))
        .route("/sign-in-with", get(forge_sign_in::there))
        .route("/signed-in", get(forge_sign_in::back).route_layer(to_leader))
        .route("/openapi.json", get(reference::document))
        .route("/assets/{file}", get(assets::get));
    let pages = signed_in.merge(open).route_layer((map_response(origin::protect), from_fn(render::fill)));
    let unknown = not_found.layer((map_response(origin::protect), from_fn(render::fill)));
    pages.route("/badges/{name}", get(badge::show)).fallback(unknown).with_state(WebState {
        service,
        repositories,
        openapi,
    })
}

/// Responds with an HTML page to a browser, and with a JSON problem to other clients.
async fn not_found(headers: HeaderMap) -> Response {
    let error = ApiError::from(ServiceError::NotFound("page"));
    if render::wants_page(&headers) { ErrorPage::from(error).into_response() } else { error.into_response() }
}
