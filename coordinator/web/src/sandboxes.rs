//! The web UI's list of sandboxes that are running, are paused, or have recently ended.

use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use longshore_documents::sandboxes::{Phase, stored};
use longshore_protocol::process::wall_ms;
use longshore_service::Service;
use longshore_service::caller::Caller;
use serde_json::json;

use crate::render::{Answer, page};

/// The maximum number of sandboxes in the list. Ended and older sandboxes are left out first.
const ROWS_MAX: usize = 500;

pub(crate) async fn list(State(service): State<Arc<Service>>, Extension(caller): Extension<Caller>) -> Answer {
    let mut all = stored(&*service.store).await?;
    let now = wall_ms();
    all.retain(|record| caller.sees(&record.tenant) && !record.is_forgotten(now));
    all.reverse();
    all.sort_by_key(|record| record.phase(now) == Phase::Ended);
    let rows = all.iter().take(ROWS_MAX).map(|record| {
        json!({
            "id": record.id,
            "template": record.template,
            "tenant": record.tenant,
            "phase": record.phase(now),
            "ending": record.ending().map(<&str>::from),
            "lost_processes": record.lost_processes,
            "place": record.place(),
            "memory_bytes": record.container.memory_bytes,
            "created_at_ms": record.created_at_ms,
            "left_ms": record.remaining_ms(now) / 1000 * 1000,
        })
    });
    let shown = json!({ "rows": rows.collect::<Vec<_>>(), "more": all.len().saturating_sub(ROWS_MAX) });
    Ok(page("sandboxes.html", Some(&caller), &shown))
}
