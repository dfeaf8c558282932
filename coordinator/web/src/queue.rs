//! The queue: for each pool and tenant, what waits, for how long, and why.

use std::cmp::Reverse;
use std::sync::Arc;

use axum::Extension;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use longshore_core::journal::Millis;
use longshore_core::view::{PoolQueue, TenantQueue, WaitReason, WaitingSteps};
use longshore_service::Service;
use longshore_service::caller::Caller;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::render::{Answer, page};
use crate::table::filled;

/// How many pools the page shows, and how many tenants of each. Pipeline files can name any number of pools, and each
/// repository with pull requests from forks adds a tenant.
const POOLS_MAX: usize = 30;
const TENANTS_MAX: usize = 20;

/// The query of the page. A form sends unset fields as empty strings. The [`Caller`] has already applied `tenant`.
#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Filter {
    pool: String,
    tenant: String,
}

pub(crate) async fn show(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    filter: Result<Query<Filter>, QueryRejection>,
) -> Answer {
    let Query(filter) = filter?;
    let chosen = filled(filter.pool.trim());
    let mut queue = service.queue(&caller).await?;
    queue.pools.retain(|pool| chosen.is_none_or(|name| pool.pool.as_str() == name));
    queue.pools.sort_by_cached_key(|pool| Reverse(pool.tenants.iter().map(urgency).max()));
    let more_pools = queue.pools.len().saturating_sub(POOLS_MAX);
    // The overview names the oldest run of each reason, and the page of one pool names all that the view has.
    let runs_max = if chosen.is_some() { usize::MAX } else { 1 };
    let pools: Vec<_> = queue.pools.into_iter().take(POOLS_MAX).map(|pool| describe(pool, runs_max)).collect();
    let shown = json!({
        "filter": filter, "is_one_pool": chosen.is_some(), "now": queue.at_ms, "pools": pools, "more_pools": more_pools,
    });
    Ok(page("queue.html", Some(&caller), &shown))
}

/// The longest wait for a worker is the most urgent. An approval can wait for days without being the fleet's problem.
fn urgency(tenant: &TenantQueue) -> Option<(bool, Reverse<Millis>)> {
    tenant.waiting.iter().map(|steps| (steps.reason.is_for_worker(), Reverse(steps.since_ms))).max()
}

fn describe(mut pool: PoolQueue, runs_max: usize) -> Value {
    let count = |counts: fn(WaitReason) -> bool| -> u64 {
        let all = pool.tenants.iter().flat_map(|tenant| &tenant.waiting);
        all.filter(|steps| counts(steps.reason)).map(|steps| steps.count).sum()
    };
    let for_worker = count(WaitReason::is_for_worker) + pool.steps_of_others;
    let rows = count(|reason| reason == WaitReason::Rows);
    let more_tenants = pool.tenants.len().saturating_sub(TENANTS_MAX);
    pool.tenants.sort_by_cached_key(|tenant| Reverse(urgency(tenant)));
    pool.tenants.truncate(TENANTS_MAX);
    for WaitingSteps { runs, .. } in pool.tenants.iter_mut().flat_map(|tenant| &mut tenant.waiting) {
        runs.truncate(runs_max);
    }
    json!({ "queue": pool, "for_worker": for_worker, "rows": rows, "more_tenants": more_tenants })
}
