//! What the handlers of the API can extract.

use std::sync::Arc;

use axum::extract::FromRef;
use longshore_repositories::Repositories;
use longshore_service::Service;
use longshore_wire::logs::parts::LogPart;
use metrics_exporter_prometheus::PrometheusHandle;

use crate::debug::relay::Sessions;
use crate::logs::audience::Audiences;
use crate::logs::log_events::Events;

/// Everything that handlers can extract. Each handler names only the parts that it uses.
#[derive(Clone)]
pub(crate) struct ApiState {
    pub(crate) service: Arc<Service>,
    pub(crate) repositories: Arc<Repositories>,
    pub(crate) metrics: Option<PrometheusHandle>,
    pub(crate) sessions: Sessions,
    pub(crate) followers: Arc<LogFollowers>,
}

/// The clients that are following logs, by the format that they receive.
#[derive(Default)]
pub(crate) struct LogFollowers {
    pub(crate) events: Audiences<Events>,
    pub(crate) parts: Audiences<LogPart>,
}

impl FromRef<ApiState> for Arc<Service> {
    fn from_ref(state: &ApiState) -> Self {
        state.service.clone()
    }
}

impl FromRef<ApiState> for Arc<Repositories> {
    fn from_ref(state: &ApiState) -> Self {
        state.repositories.clone()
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
        state.followers.clone()
    }
}
