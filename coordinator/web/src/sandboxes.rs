//! The list of sandboxes, and the page with the commands of one.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, State};
use longshore_documents::sandbox_summary::{PastSandboxes, SandboxSummary};
use longshore_documents::sandboxes::{Record, SandboxRecords, stored};
use longshore_http::paths::Id;
use longshore_protocol::process::wall_ms;
use longshore_service::caller::Caller;
use longshore_service::{Service, ServiceError};
use longshore_wire::workers::Hosts;
use serde_json::{Value, json};

use crate::commands::Commands;
use crate::render::{Answer, page};

/// The maximum number of live sandboxes in the list, and of ended ones.
const LIVE_MAX: usize = 500;
const PAST_MAX: u32 = 100;

pub(crate) async fn list(State(service): State<Arc<Service>>, Extension(caller): Extension<Caller>) -> Answer {
    let mut live = stored(&*service.store).await?;
    live.retain(|record| caller.sees(&record.tenant) && record.ending().is_none());
    let past = PastSandboxes::newest(&*service.store, caller.only(), PAST_MAX).await?;
    let past = past.iter().filter(|it| caller.sees(&it.tenant)).map(|it| json!(it));
    let hosts = service.hosts(&caller);
    let rows: Vec<_> = live.iter().rev().take(LIVE_MAX).map(|record| describe(record, &hosts)).chain(past).collect();
    Ok(page("sandboxes.html", Some(&caller), &json!({ "rows": rows, "more": live.len().saturating_sub(LIVE_MAX) })))
}

pub(crate) async fn show(State(service): State<Arc<Service>>, Extension(caller): Extension<Caller>, id: Id) -> Answer {
    let Path(id) = id?;
    let record = service.store.get::<SandboxRecords>(&id).await?;
    let summary = match &record {
        Some(record) => Some(SandboxSummary::of(record, wall_ms())),
        None => service.store.get::<PastSandboxes>(&id).await?,
    };
    let summary = summary.filter(|it| caller.sees(&it.tenant)).ok_or(ServiceError::NotFound("sandbox"))?;
    let commands = Commands::of(&service, &summary.runs).await?;
    let sandbox = record.map_or_else(|| json!(summary), |record| describe(&record, &service.hosts(&caller)));
    Ok(page("sandbox.html", Some(&caller), &json!({ "sandbox": sandbox, "commands": commands })))
}

fn describe(record: &Record, hosts: &Hosts) -> Value {
    let now = wall_ms();
    let mut shown = json!(SandboxSummary::of(record, now));
    shown["lost_processes"] = record.lost_processes.into();
    shown["left_ms"] = (record.remaining_ms(now) / 1000 * 1000).into();
    shown["place"] = json!(record.place().map(|it| (&it.worker, hosts.name(it.worker.as_str()))));
    shown
}
