//! The shared state from which the web UI's axum handlers extract their dependencies.

use std::sync::{Arc, LazyLock};

use axum::extract::FromRef;
use longshore_repositories::Repositories;
use longshore_service::Service;

/// The API's OpenAPI document, which is generated on first use.
pub type OpenApi = &'static LazyLock<serde_json::Value>;

#[derive(Clone)]
pub(crate) struct WebState {
    pub(crate) service: Arc<Service>,
    pub(crate) repositories: Arc<Repositories>,
    pub(crate) openapi: OpenApi,
}

impl FromRef<WebState> for Arc<Service> {
    fn from_ref(state: &WebState) -> Self {
        state.service.clone()
    }
}

impl FromRef<WebState> for Arc<Repositories> {
    fn from_ref(state: &WebState) -> Self {
        state.repositories.clone()
    }
}

impl FromRef<WebState> for OpenApi {
    fn from_ref(state: &WebState) -> Self {
        state.openapi
    }
}
