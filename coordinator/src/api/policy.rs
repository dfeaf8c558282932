//! The operator's policy: set it, show it, and check a run by it.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::State;
use axum::{Extension, Json};
use longshore_core::journal::Entry;
use longshore_pipeline::{Pipeline, StepBreach, breaches, parse_policy};
use longshore_protocol::RunId;
use longshore_protocol::encoding::{SAVE_AS_UTF8, decode};
use longshore_protocol::policy::{FORK_TENANTS, Policy};
use longshore_protocol::process::blocking;

use super::auth::Caller;
use super::error::ApiError;
use super::state::ApiState;
use crate::accounts::Action;
use crate::driver::request::Request;
use crate::store::documents::{Document, Kind};

/// The id of the one document.
const ID: &str = "current";

/// Each submit reads it. That is hundreds of pools.
pub(super) const BODY_BYTES_MAX: usize = 256 * 1024;

/// Replaces it. Runs that were taken before meet it on their workers.
pub(super) async fn set(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    body: Bytes,
) -> Result<Json<Policy>, ApiError> {
    let text = decode(body.into())
        .map_err(|error| ApiError::BadRequest(format!("the file cannot be read: {error}; {SAVE_AS_UTF8}")))?;
    let policy = blocking(move || parse_policy("policy.yaml", &text)).await;
    let policy = policy.map_err(|errors| ApiError::InvalidPolicy(format!("{errors:#}")))?;
    let document = Document::of(&policy, None);
    let deed = (Action::SetPolicy, None, document.json.clone());
    let changes = [((Kind::Policy, ID.to_owned()), Some(document))].into();
    state.audited(&caller, deed, |reply| Request::Documents { changes, reply }).await?;
    Ok(Json(policy))
}

pub(super) async fn show(State(state): State<Arc<ApiState>>) -> Result<Json<Policy>, ApiError> {
    Ok(Json(state.policy().await?))
}

impl ApiState {
    pub(crate) async fn policy(&self) -> Result<Policy, ApiError> {
        Ok(self.store.read(Kind::Policy, ID).await?.unwrap_or_default())
    }

    /// Refuses a pipeline that the policy does not allow. `describe` makes the message.
    pub(crate) async fn check_policy(
        &self,
        tenant: &str,
        pipeline: &Pipeline,
        describe: impl FnOnce(&[StepBreach]) -> String,
    ) -> Result<(), ApiError> {
        let found = breaches(&self.policy().await?, tenant, pipeline);
        if found.is_empty() { Ok(()) } else { Err(ApiError::Breaches(describe(&found), found)) }
    }

    /// Likewise before a stored run gets workers again. Released ones would not check.
    pub(super) async fn check_policy_again(&self, run: RunId, tenant: &str) -> Result<(), ApiError> {
        if self.policy().await?.pools.is_empty() && !tenant.starts_with(FORK_TENANTS) {
            return Ok(());
        }
        match self.store.entries_to_recall(run).await?.into_iter().next() {
            Some((_, Entry::Submitted { tenant, pipeline, .. })) => {
                self.check_policy(&tenant, &pipeline, by_step).await
            }
            _ => Ok(()),
        }
    }
}

/// For a pipeline whose file is not here.
pub(crate) fn by_step(breaches: &[StepBreach]) -> String {
    breaches.iter().map(|it| format!("step {}: {}", it.step, it.breach.message)).collect::<Vec<_>>().join("\n")
}
