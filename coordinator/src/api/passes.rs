//! Workers prove who they are, and get only the blobs that they need (P33).

use std::sync::Arc;
use std::time::Duration;

use axum::extract::rejection::{JsonRejection, PathRejection};
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use axum::{Extension, Json};
use longshore_protocol::pass::{PASS_HEADER, PassAnswer, PassRequest};
use longshore_protocol::process::wall_ms;
use longshore_protocol::{BlobHash, WorkerId};
use tokio::time::{Instant, sleep};

use super::auth::Caller;
use super::error::ApiError;
use super::state::ApiState;
use crate::accounts::WorkerPass;
use crate::driver::request::Request;

/// A worker asks for a blob while its `accepted` is still in the broker. Less than a standby waits for its leader.
const CLAIM_WAIT: Duration = Duration::from_secs(8);
const PAUSE_FIRST: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(250);

pub(super) async fn issue(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    worker: Result<Path<WorkerId>, PathRejection>,
    request: Result<Json<PassRequest>, JsonRejection>,
) -> Result<Json<PassAnswer>, ApiError> {
    let (Path(worker), Json(PassRequest { key, pool })) = (worker?, request?);
    let rules = state.policy().await?.of(&pool).cloned();
    let Some(holder) = caller.holder() else { return Ok(Json(PassAnswer { pass: None, rules })) };
    let (text, changes) = WorkerPass::issue(&*state.store, (worker, key.clone()), holder.stored, wall_ms()).await?;
    let pass = key.seal(&text).ok_or_else(|| ApiError::BadRequest("that is no key".to_owned()))?;
    if !changes.is_empty() {
        state.save(changes).await?;
    }
    Ok(Json(PassAnswer { pass: Some(pass), rules }))
}

impl ApiState {
    /// `None` if workers need no pass.
    pub(crate) async fn require_pass(&self, headers: &HeaderMap) -> Result<Option<WorkerPass>, ApiError> {
        if !self.strict_workers {
            return Ok(None);
        }
        let text = headers.get(PASS_HEADER).and_then(|text| text.to_str().ok()).unwrap_or_default();
        WorkerPass::find(&*self.store, text, wall_ms()).await?.ok_or(ApiError::NoPass).map(Some)
    }

    /// Refuses a pass unless its key is that of the worker's current `hello`. Any token of a worker gets one for any name.
    pub(crate) async fn check_current(&self, pass: &WorkerPass) -> Result<(), ApiError> {
        let (worker, key, blob) = (pass.worker.clone(), pass.key.clone(), BlobHash::of(b""));
        let is_current =
            self.command(|reply| Request::MayRead { worker, key, blob, is_in_session: true, reply }).await?;
        is_current.then_some(()).ok_or(ApiError::NoPass)
    }

    /// The refusal does not say whether the blob exists. It is no 404, which workers take for a loss.
    pub(super) async fn check_need(&self, pass: &WorkerPass, blob: &BlobHash) -> Result<(), ApiError> {
        let (give_up, mut pause) = (Instant::now() + CLAIM_WAIT, PAUSE_FIRST);
        while Instant::now() < give_up {
            let is_in_session = self.sessions.need(&pass.worker, blob);
            let (worker, key, blob) = (pass.worker.clone(), pass.key.clone(), blob.clone());
            if self.command(|reply| Request::MayRead { worker, key, blob, is_in_session, reply }).await? {
                return Ok(());
            }
            sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
        Err(ApiError::NotNeeded)
    }
}
