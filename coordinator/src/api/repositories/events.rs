//! The events of a repository: list them, start one, approve one.

use std::sync::Arc;

use axum::extract::rejection::{JsonRejection, PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use longshore_pipeline::{EventName, label_value};
use uuid::Uuid;

use super::Id;
use super::types::{Approval, StartRequest, TriggerList};
use crate::accounts::Action;
use crate::api::auth::Caller;
use crate::api::paging::{self, Page};
use crate::api::{ApiError, ApiState};
use crate::driver::request::Request;
use crate::git::is_object_id;
use crate::repositories::{Overview, PIPELINES_DIR, Repository, Trigger, TriggerState, range};
use crate::store::documents::{DocumentChanges, DocumentRange, Kind};

/// Of a request that starts a pipeline. The event keeps all of it.
pub(crate) const START_BYTES_MAX: usize = 64 * 1024;

pub(crate) type EventPath = Result<Path<(String, Uuid)>, PathRejection>;

pub(crate) async fn list(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    id: Id,
    page: Result<Query<Page>, QueryRejection>,
) -> Result<Json<TriggerList>, ApiError> {
    let (repository, Query(Page { limit, cursor })) = (state.repository(&caller, &id?.0).await?.repository, page?);
    Ok(Json(state.events(&repository, limit, &cursor.unwrap_or_default()).await?))
}

pub(crate) async fn show(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    path: EventPath,
) -> Result<Json<Trigger>, ApiError> {
    let Path((id, event)) = path?;
    Ok(Json(state.event(&state.repository(&caller, &id).await?.repository, event).await?))
}

/// 202: the event is queued.
pub(crate) async fn start(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    id: Id,
    request: Result<Json<StartRequest>, JsonRejection>,
) -> Result<(StatusCode, Json<Trigger>), ApiError> {
    Ok((StatusCode::ACCEPTED, Json(state.start_event(&caller, &id?.0, request?.0).await?)))
}

/// 202: the events of this commit are queued.
pub(crate) async fn approve(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    id: Id,
    request: Result<Json<Approval>, JsonRejection>,
) -> Result<(StatusCode, Json<TriggerList>), ApiError> {
    let events = state.approve(&caller, &id?.0, &request?.commit).await?;
    Ok((StatusCode::ACCEPTED, Json(TriggerList { events, next_cursor: None })))
}

impl ApiState {
    pub(crate) async fn events(
        &self,
        of: &Repository,
        limit: Option<u32>,
        after: &str,
    ) -> Result<TriggerList, ApiError> {
        let prefix = of.prefix();
        let read = |limit| self.store.read_all(DocumentRange { after, ..range(Kind::Trigger, &prefix, limit) });
        let cursor = |last: &Trigger| Trigger::id_in_log(&of.id, last.id).split_off(prefix.len());
        let (events, next_cursor) = paging::page(limit, read, cursor).await?;
        Ok(TriggerList { events, next_cursor })
    }

    pub(crate) async fn event(&self, of: &Repository, id: Uuid) -> Result<Trigger, ApiError> {
        self.store.read(Kind::Trigger, &Trigger::id_in_log(&of.id, id)).await?.ok_or(ApiError::NotFound("event"))
    }

    pub(crate) async fn start_event(&self, by: &Caller, id: &str, request: StartRequest) -> Result<Trigger, ApiError> {
        let repository = self.repository(by, id).await?.repository;
        let overview: Overview = self.store.read(Kind::Overview, id).await?.unwrap_or_default();
        let reference = request.reference.filter(|name| !name.is_empty()).unwrap_or(overview.default_branch);
        let new = Trigger::new(EventName::Manual, reference, String::new());
        let event = request.id.unwrap_or(new.id);
        match self.event(&repository, event).await {
            Err(ApiError::NotFound(_)) => {}
            known => return known,
        }
        let file = request.file.strip_prefix(&format!("{PIPELINES_DIR}/")).unwrap_or(&request.file).to_owned();
        // Its runs have this time in their ids, and so the same ones if two requests pass the look above.
        let secs = event.get_timestamp().map(|time| time.to_unix()).filter(|_| event.get_version_num() == 7);
        let (secs, nanos) = secs.ok_or_else(|| ApiError::BadRequest("`id` must be a UUID v7".to_owned()))?;
        let deed = (Action::Start, None, format!("{} {file} {}", repository.name, new.reference));
        let trigger = Trigger {
            id: event,
            at_ms: secs * 1000 + u64::from(nanos / 1_000_000),
            author: label_value(by.name()),
            file: Some(file),
            parameters: request.parameters.into_iter().collect(),
            ..new
        };
        let mut changes = DocumentChanges::new();
        trigger.save(id, &mut changes);
        self.audited(by, deed, |reply| Request::Documents { changes, reply }).await.map(|()| trigger)
    }

    /// It names the whole id: a stranger can make another commit that begins with the same digits.
    pub(crate) async fn approve(&self, by: &Caller, id: &str, commit: &str) -> Result<Vec<Trigger>, ApiError> {
        let repository = self.repository(by, id).await?.repository;
        if !is_object_id(commit) {
            return Err(ApiError::BadRequest("an approval names all 40 digits of its commit, or all 64".to_owned()));
        }
        let (prefix, mut changes) = (Trigger::waiting_prefix(id, commit), DocumentChanges::new());
        let mut events: Vec<Trigger> = self.store.read_all(range(Kind::WaitingTrigger, &prefix, u32::MAX)).await?;
        if events.is_empty() {
            return Err(ApiError::NotFound("commit that waits for an approval; its pull request may have a newer one"));
        }
        if !self.policy().await?.pools.values().any(|pool| pool.forks) {
            return Err(ApiError::NoPoolForForks);
        }
        for trigger in &mut events {
            if let Some(pull) = &mut trigger.pull {
                (pull.needs_approval, pull.approved_by) = (false, Some(by.name().to_owned()));
            }
            trigger.state = TriggerState::Queued;
            trigger.refused = false;
            trigger.save(id, &mut changes);
        }
        let deed = (Action::Approve, None, format!("{} {commit}", repository.name));
        self.audited(by, deed, |reply| Request::Documents { changes, reply }).await.map(|()| events)
    }
}
