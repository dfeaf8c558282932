//! The webhook of GitHub Apps. A check's Re-run button retries or repeats its run, in the name of the person who clicks.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use longshore_pipeline::label_value;
use longshore_protocol::RunId;

use super::auth::{Caller, KnownBy};
use super::deliveries::seen;
use super::runs::Wanted;
use super::types::RepeatRequest;
use super::{ApiError, ApiState, body_limit};
use crate::accounts::Right;
use crate::forges::{DELIVERY_BYTES_MAX, EVENT_HEADER, Rerun, RerunTarget, SIGNATURE_HEADER, is_signed};
use crate::repositories::labels::{COMMIT, REPOSITORY, STATUS};
use crate::repositories::{Repository, Topic};
use crate::store::documents::Kind;

/// The newest runs of a commit that are searched for those of its checks: four events of the most files.
const RUNS_MAX: u32 = 200;

/// 202 if something runs again, 200 if there is nothing to do.
pub(super) async fn receive(
    State(state): State<Arc<ApiState>>,
    forge: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
    body: Body,
) -> Result<StatusCode, ApiError> {
    let Path(forge) = forge?;
    let body = body_limit::whole(body, DELIVERY_BYTES_MAX).await?;
    let header = |name| headers.get(name).map_or(&b""[..], HeaderValue::as_bytes);
    let secret = state.secrets.key().map(|key| key.app_webhook_secret(&forge));
    if !secret.is_some_and(|secret| is_signed(&secret, header(SIGNATURE_HEADER), &body)) {
        return Err(ApiError::WrongSignature);
    }
    let rerun = Rerun::read(&String::from_utf8_lossy(header(EVENT_HEADER)), &body)
        .map_err(|error| ApiError::BadRequest(format!("a delivery is not the JSON of its event ({error})")))?;
    let Some(rerun) = rerun else { return Ok(StatusCode::OK) };
    let is_meant = |it: &Repository| it.forge_id() == forge && it.identity.is_some_and(|it| it.id == rerun.repository);
    let Some(repository) = state.all_repositories().await?.into_iter().find(is_meant) else {
        return Ok(StatusCode::OK);
    };
    let (seen_id, seen) = seen(&repository.id, &body);
    if state.store.document(Kind::SeenDelivery, &seen_id).await?.is_some() {
        return Ok(StatusCode::OK);
    }
    match state.rerun(&repository, rerun).await {
        Ok(()) => state.save(seen).await.map(|()| StatusCode::ACCEPTED),
        // One click can name several checks of the same run.
        Err(ApiError::RunOpen) => Ok(StatusCode::OK),
        Err(error) => {
            // GitHub does not show our answer to the person who has clicked.
            state.note(&repository.id, Topic::Delivery, &format!("a check could not be run again: {error}")).await;
            Err(error)
        }
    }
}

impl ApiState {
    async fn rerun(&self, repository: &Repository, rerun: Rerun) -> Result<(), ApiError> {
        let only = [repository.id.clone()].into();
        let caller = Caller::visitor(label_value(&rerun.sender), KnownBy::Session, Right::Write.scopes(), only);
        match rerun.target {
            RerunTarget::Check { run, has_passed: true } => self.repeat_for(&caller, run).await,
            RerunTarget::Check { run, has_passed: false } => match self.retry(&caller, run, Vec::new(), None).await {
                Err(ApiError::NothingToRetry(_)) => self.repeat_for(&caller, run).await,
                retried => retried.map(drop),
            },
            RerunTarget::Commit(commit) => self.repeat_commit(&caller, repository, &commit).await,
        }
    }

    /// Repeats the newest run behind each of a commit's statuses, unless that run is still open.
    async fn repeat_commit(&self, caller: &Caller, repository: &Repository, commit: &str) -> Result<(), ApiError> {
        let wanted = Wanted {
            label: Some(format!("{REPOSITORY}={}", repository.label())),
            also: Some(format!("{COMMIT}={commit}")),
            limit: Some(RUNS_MAX),
            ..Wanted::default()
        };
        let mut statuses = BTreeSet::new();
        let mut result = Ok(());
        for run in self.runs(caller, wanted).await?.runs {
            if run.labels.get(STATUS).is_some_and(|status| statuses.insert(status.clone())) && run.outcome.is_some() {
                result = result.and(self.repeat_for(caller, run.run).await);
            }
        }
        if statuses.is_empty() { Err(ApiError::NotFound("run")) } else { result }
    }

    async fn repeat_for(&self, caller: &Caller, run: RunId) -> Result<(), ApiError> {
        self.repeat(caller.clone(), run, RepeatRequest::default(), &HeaderMap::new()).await.map(drop)
    }
}
