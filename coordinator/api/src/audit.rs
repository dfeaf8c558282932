//! The audit log: commands that leave an entry, and the list.

use std::sync::Arc;

use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use longshore_http::ApiError;
use longshore_service::{Service, paging};
use longshore_storage::store::documents::{DocumentRange, Kind};
use longshore_wire::audit::{AuditEntry, AuditList};

use crate::page_query::Page;

pub(crate) async fn list(
    State(service): State<Arc<Service>>,
    page: Result<Query<Page>, QueryRejection>,
) -> Result<Json<AuditList>, ApiError> {
    let Query(Page { limit, cursor }) = page?;
    let after = cursor.unwrap_or_default();
    let read = |limit| service.store.read_all(DocumentRange { kind: Kind::Audit, prefix: "", after: &after, limit });
    let (entries, next_cursor) = paging::page(limit, read, |last: &AuditEntry| last.id.clone()).await?;
    Ok(Json(AuditList { entries, next_cursor }))
}
