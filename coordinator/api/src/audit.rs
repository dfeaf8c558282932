//! Lists the audit log.

use std::sync::Arc;

use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use longshore_http::ApiError;
use longshore_service::Service;
use longshore_wire::audit::AuditList;

use crate::page_query::Page;

pub(crate) async fn list(
    State(service): State<Arc<Service>>,
    page: Result<Query<Page>, QueryRejection>,
) -> Result<Json<AuditList>, ApiError> {
    let Query(Page { limit, cursor }) = page?;
    Ok(Json(service.audit_log(limit, cursor.as_deref()).await?))
}
