//! The shared state from which the API's axum handlers extract their dependencies.

use std::sync::Arc;

use axum::extract::FromRef;
use longshore_repositories::Repositories;
use longshore_service::Service;
use metrics_exporter_prometheus::PrometheusHandle;

use crate::debug::relay::Sessions;
use crate::logs::LogFollowers;

/// Everything that handlers can extract. Each handler names only the parts that it uses.
#[derive(Clone)]
pub(crate) struct ApiState {
    pub(crate) service: Arc<Service>,
    pub(crate) repositories: Arc<Repositories>,
    pub(crate) metrics: Option<PrometheusHandle>,
    pub(crate) sessions: Sessions,
    pub(crate) followers: Arc<LogFollowers>,
}

impl FromRef<ApiState> for Arc<Service> {
    fn from_ref(state: &ApiState) -> Self {
        Arc::clone(&state.service)
    }
}

impl FromRef<ApiState> for Arc<Repositories> {
    fn from_ref(state: &ApiState) -> Self {
        Arc::clone(&state.repositories)
    }
}

impl FromRef<ApiState> for Option<PrometheusHandle> {
    fn from_ref(state: &ApiState) -> Self {
        state.metrics.clone()
    }
}

impl FromRef<ApiState> for Sessions {
    fn from_ref(state: &ApiState) -> Self {
        state.sessions.clone()
    }
}

impl FromRef<ApiState> for Arc<LogFollowers> {
    fn from_ref(state: &ApiState) -> Self {
        Arc::clone(&state.followers)
    }
}
