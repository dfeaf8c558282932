//! The workers, and what runs on each.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Extension;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Redirect};
use longshore_core::view::RunningStep;
use longshore_protocol::WorkerId;
use serde_json::json;

use super::render::{Answer, page};
use crate::accounts::Scope;
use crate::api::ApiState;
use crate::api::auth::Caller;
use crate::driver::request::Request;

/// The writer makes this list, and decides nothing meanwhile.
const RUNNING_MAX: usize = 5_000;

pub(super) async fn list(State(state): State<Arc<ApiState>>, Extension(caller): Extension<Caller>) -> Answer {
    let mut running: BTreeMap<WorkerId, Vec<RunningStep>> = BTreeMap::new();
    for step in state.command(|reply| Request::Running { limit: RUNNING_MAX, reply }).await? {
        running.entry(step.worker.clone()).or_default().push(step);
    }
    let mut workers = state.workers();
    workers.sort_by(|a, b| (!a.alive, &a.pool, &a.host).cmp(&(!b.alive, &b.pool, &b.host)));
    let rows = workers.iter().map(|worker| {
        let mut steps = running.remove(&worker.worker).unwrap_or_default();
        let busy = steps.len();
        steps.retain(|step| caller.sees(&step.tenant));
        json!({ "worker": worker, "busy": busy, "steps": steps })
    });
    Ok(page("workers.html", Some(&caller), &json!({ "rows": rows.collect::<Vec<_>>() })))
}

pub(super) async fn drain<const DRAINING: bool>(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    worker: Result<Path<WorkerId>, PathRejection>,
) -> Answer {
    caller.require(Scope::Admin)?;
    state.drain(worker?.0, DRAINING).await?;
    Ok(Redirect::to("/workers").into_response())
}
