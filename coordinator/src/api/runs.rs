//! Runs: list, show, cancel.

use std::sync::Arc;

use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use longshore_core::view::{RunSummary, RunView};
use longshore_protocol::RunId;
use longshore_protocol::outcome::CancelledBy;
use schemars::JsonSchema;
use serde::Deserialize;

use super::auth::Caller;
use super::error::ApiError;
use super::paging::page;
use super::state::ApiState;
use super::types::RunList;
use super::warnings::Warnings;
use crate::accounts::Action;
use crate::driver::request::Request;
use crate::repositories::labels::REPOSITORY;
use crate::store::runs::{Cursor, RunFilter, RunPhase};

/// Which runs the client wants.
#[derive(Debug, Default, Deserialize, JsonSchema)]
pub(crate) struct Wanted {
    /// Only runs of this name.
    pub(crate) name: Option<String>,
    /// Only runs with this text in their name, their id, or their label `branch`, `tag` or `commit`.
    pub(crate) search: Option<String>,
    /// Only runs in this state.
    pub(crate) state: Option<RunPhase>,
    /// Only runs with this label, `key=value`.
    pub(crate) label: Option<String>,
    /// And with this one.
    pub(crate) also: Option<String>,
    /// How many at most: 50, or up to 1,000.
    pub(crate) limit: Option<u32>,
    /// The `next_cursor` of the page before.
    pub(crate) cursor: Option<String>,
    /// Instead of `cursor`: only runs older than this one.
    pub(crate) before: Option<RunId>,
}

impl ApiState {
    /// The caller's runs, newest first.
    pub(crate) async fn runs(&self, caller: &Caller, wanted: Wanted) -> Result<RunList, ApiError> {
        let Wanted { name, search, state, label, also, limit, cursor, before } = wanted;
        let before = match (cursor, before) {
            (Some(cursor), _) => Some(cursor.parse().map_err(ApiError::BadRequest)?),
            (None, Some(run)) => match self.find(run).await? {
                Some(found) => Some(Cursor::at(&found.summary)),
                None => return Ok(RunList::default()),
            },
            (None, None) => None,
        };
        // The runs of a repository are those of two tenants.
        let of_repository = label.as_deref().and_then(|label| label.strip_prefix(REPOSITORY)?.strip_prefix('='));
        let repository = match of_repository {
            Some(name) => self.repository_labelled(caller, name).await?,
            None => None,
        };
        let label = repository.as_ref().map(|it| format!("{REPOSITORY}={}", it.label())).or(label);
        let tenant = match repository {
            Some(_) => None,
            _ if caller.repositories.is_some() => return Ok(RunList::default()),
            _ => caller.only().map(str::to_owned),
        };
        let filter = RunFilter { tenant, name, search, state, labels: label.into_iter().chain(also).collect(), before };
        let (mut runs, last) = page(limit, |limit| self.list_runs(&filter, limit), Cursor::at).await?;
        runs.retain(|run| caller.sees_run(run));
        let (next, next_cursor) = (last.map(|last| last.run), last.map(|last| last.to_string()));
        Ok(RunList { runs, next, next_cursor, warnings: Vec::new() })
    }

    /// Claimed attempts end when their workers report it (P11). A settled run stays as it is.
    pub(crate) async fn cancel(&self, caller: &Caller, run: RunId) -> Result<RunSummary, ApiError> {
        self.own_run_of(caller, run).await?;
        let deed = (Action::Cancel, Some(run), String::new());
        self.audited(caller, deed, |reply| Request::Cancel { run, by: CancelledBy::User, reply }).await?;
        Ok(self.run_of(caller, run).await?.summary)
    }
}

pub(super) async fn list(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    Extension(warnings): Extension<Warnings>,
    wanted: Result<Query<Wanted>, QueryRejection>,
) -> Result<Json<RunList>, ApiError> {
    Ok(Json(RunList { warnings: warnings.all(), ..state.runs(&caller, wanted?.0).await? }))
}

/// A run with its steps.
pub(super) async fn show(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    run: Result<Path<RunId>, PathRejection>,
) -> Result<Json<RunView>, ApiError> {
    Ok(Json(state.run_of(&caller, run?.0).await?.view().await?))
}

pub(super) async fn cancel(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    run: Result<Path<RunId>, PathRejection>,
) -> Result<(StatusCode, Json<RunSummary>), ApiError> {
    Ok((StatusCode::ACCEPTED, Json(state.cancel(&caller, run?.0).await?)))
}
