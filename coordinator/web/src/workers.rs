//! The workers, and what runs on each.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Extension;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Redirect};
use longshore_core::view::RunningStep;
use longshore_protocol::WorkerId;
use longshore_service::Service;
use longshore_service::caller::Caller;
use longshore_wire::tokens::Scope;
use serde_json::json;

use crate::render::{Answer, page};

/// The maximum number of running steps that are listed. The list is built by the coordinator's single writer task,
/// which can do nothing else in the meantime.
const RUNNING_MAX: usize = 5_000;

pub(crate) async fn list(State(service): State<Arc<Service>>, Extension(caller): Extension<Caller>) -> Answer {
    let mut running: BTreeMap<WorkerId, Vec<RunningStep>> = BTreeMap::new();
    for step in service.running_steps(RUNNING_MAX).await? {
        running.entry(step.worker.clone()).or_default().push(step);
    }
    let mut workers = service.workers();
    workers.sort_by(|a, b| (!a.alive, &a.pool, &a.host).cmp(&(!b.alive, &b.pool, &b.host)));
    let rows = workers.iter().map(|worker| {
        let mut steps = running.remove(&worker.worker).unwrap_or_default();
        let busy = steps.len();
        steps.retain(|step| caller.sees(&step.tenant));
        json!({ "worker": worker, "busy": busy, "steps": steps })
    });
    Ok(page("workers.html", Some(&caller), &json!({ "rows": rows.collect::<Vec<_>>() })))
}

pub(crate) async fn drain<const DRAINING: bool>(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    worker: Result<Path<WorkerId>, PathRejection>,
) -> Answer {
    caller.require(Scope::Admin)?;
    service.drain(worker?.0, DRAINING).await?;
    Ok(Redirect::to("/workers").into_response())
}
