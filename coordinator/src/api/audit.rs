//! The audit log: commands that leave an entry, and the list.

use std::sync::Arc;

use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use longshore_protocol::RunId;
use longshore_protocol::process::wall_ms;
use tokio::sync::oneshot;

use super::auth::Caller;
use super::error::ApiError;
use super::paging::{self, Page};
use super::state::ApiState;
use super::types::AuditList;
use crate::accounts::{Action, AuditEntry};
use crate::driver::request::Request;
use crate::store::documents::{DocumentRange, Kind};

impl ApiState {
    /// As [`command`](Self::command). Without tokens nobody is known, and nothing is noted.
    pub(crate) async fn audited<T>(
        &self,
        by: &Caller,
        (action, run, subject): (Action, Option<RunId>, String),
        command: impl FnOnce(oneshot::Sender<T>) -> Request + Send,
    ) -> Result<T, ApiError> {
        let Some(by) = by.holder() else { return self.command(command).await };
        let entry = AuditEntry::new(&by, action, run, subject, wall_ms()).documents();
        self.command(|reply| Request::Audited { entry, request: Box::new(command(reply)) }).await
    }
}

pub(super) async fn list(
    State(state): State<Arc<ApiState>>,
    page: Result<Query<Page>, QueryRejection>,
) -> Result<Json<AuditList>, ApiError> {
    let Query(Page { limit, cursor }) = page?;
    let after = cursor.unwrap_or_default();
    let read = |limit| state.store.read_all(DocumentRange { kind: Kind::Audit, prefix: "", after: &after, limit });
    let (entries, next_cursor) = paging::page(limit, read, |last: &AuditEntry| last.id.clone()).await?;
    Ok(Json(AuditList { entries, next_cursor }))
}
