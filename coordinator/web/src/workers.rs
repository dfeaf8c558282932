//! The table of workers, the page of one worker, and the button that drains a worker.

use std::sync::Arc;

use axum::Extension;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, RawQuery, State};
use axum::response::{IntoResponse, Redirect};
use longshore_protocol::WorkerId;
use longshore_service::caller::Caller;
use longshore_service::{Service, ServiceError};
use longshore_wire::tokens::Scope;
use serde_json::json;

use crate::render::{Answer, page};
use crate::worker_table::{Filter, WorkerTable};

/// How many of a worker's steps its line in the table names, and how many its own page lists. The coordinator's single
/// writer task builds these lists, and can do nothing else in the meantime.
const STEPS_IN_TABLE: usize = 2;
const STEPS_ON_PAGE: usize = 500;

pub(crate) async fn list(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    filter: Result<Query<Filter>, QueryRejection>,
) -> Answer {
    let Query(filter) = filter?;
    let table = service.with_workers(|all| WorkerTable::of(all, &filter));
    let ids = table.workers.iter().map(|worker| worker.worker.clone()).collect();
    let mut running = service.running_steps(&caller, ids, STEPS_IN_TABLE).await?;
    let lines = table.workers.iter().map(|worker| {
        let steps = running.remove(&worker.worker).unwrap_or_default();
        json!({ "worker": worker, "state": worker.state(), "steps": steps })
    });
    let lines: Vec<_> = lines.collect();
    Ok(page("workers.html", Some(&caller), &json!({ "filter": filter, "table": table, "lines": lines })))
}

pub(crate) async fn show(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    id: Result<Path<WorkerId>, PathRejection>,
) -> Answer {
    let Path(id) = id?;
    // Ask the writer first. While there is no leader, its error is right, and "not found" would be wrong.
    let mut running = service.running_steps(&caller, vec![id.clone()], STEPS_ON_PAGE).await?;
    let worker = service.worker(&id).ok_or(ServiceError::NotFound("worker"))?;
    let shown = json!({
        "state": worker.state(),
        "worker": worker,
        "steps": running.remove(&id).unwrap_or_default(),
        "sees_all": caller.only().is_none(),
    });
    Ok(page("worker.html", Some(&caller), &shown))
}

/// A button in the table sends the table's query, and leads back to the table. A button on a worker's page sends none.
pub(crate) async fn drain<const DRAINING: bool>(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    id: Result<Path<WorkerId>, PathRejection>,
    RawQuery(query): RawQuery,
) -> Answer {
    caller.require(Scope::Admin)?;
    let worker = service.drain(id?.0, DRAINING).await?.worker;
    let back = query.map_or_else(|| format!("/workers/{worker}"), |query| format!("/workers?{query}"));
    Ok(Redirect::to(&back).into_response())
}
