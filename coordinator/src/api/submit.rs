//! Takes a run, once per id.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::http::StatusCode;
use axum::{Extension, Json};
use longshore_protocol::BlobHash;

use super::auth::Caller;
use super::error::ApiError;
use super::state::ApiState;
use super::types::SubmitRequest;
use crate::core::view::RunSummary;
use crate::driver::request::{Request, SubmitReply};
use crate::pipeline::{Pipeline, validate};
use crate::store::runs::Submitted;

/// 201 for a new run, 200 for a repeat, 409 if the id belongs to another pipeline or tenant.
pub(super) async fn submit(
    State(state): State<Arc<ApiState>>,
    Extension(Caller { tenant, .. }): Extension<Caller>,
    request: Result<Json<SubmitRequest>, JsonRejection>,
) -> Result<(StatusCode, Json<RunSummary>), ApiError> {
    let Json(SubmitRequest { run, pipeline }) = request?;
    let submitted = Submitted { pipeline_hash: hash(&pipeline)?, tenant };
    // Clients other than ours may send anything.
    validate(&pipeline).map_err(ApiError::InvalidPipeline)?;
    // A repeat succeeds even if the run's blobs are gone.
    if state.store.submitted(run).await?.is_none() {
        check_blobs(&state, &pipeline).await?;
    }
    let (tenant, pipeline_hash) = (submitted.tenant.clone(), submitted.pipeline_hash.clone());
    let pipeline = Box::new(pipeline);
    let answer = state.command(|reply| Request::Submit { run, tenant, pipeline, pipeline_hash, reply }).await?;
    if state.store.submitted(run).await?.as_ref() != Some(&submitted) {
        return Err(ApiError::RunExists(run));
    }
    let (summary, _) = state.store.summary(run).await?.ok_or(ApiError::NotFound("run"))?;
    let status = if answer == SubmitReply::New { StatusCode::CREATED } else { StatusCode::OK };
    Ok((status, Json(summary)))
}

/// The hash of the parsed pipeline: spaces and unknown keys make no difference.
fn hash(pipeline: &Pipeline) -> Result<String, ApiError> {
    let json = serde_json::to_vec(pipeline).map_err(|error| ApiError::BadRequest(error.to_string()))?;
    Ok(BlobHash::of(&json).to_string())
}

/// Rejects a pipeline whose directories were not uploaded. Otherwise it would fail on a worker, long after the client
/// has gone.
async fn check_blobs(state: &ApiState, pipeline: &Pipeline) -> Result<(), ApiError> {
    let mut sizes = BTreeMap::new();
    for step in &pipeline.steps {
        if step.cache.as_ref().is_some_and(|cache| !cache.files.is_empty() && cache.files_hash.is_none()) {
            return Err(ApiError::InvalidPipeline(format!(
                "step {}: the files of its cache were not hashed",
                step.name
            )));
        }
        let builds = step.spec.extras.builds().map(|build| (&build.path, &build.blob));
        let sources = step.sources.iter().map(|source| (&source.path, &source.blob));
        for (path, blob) in sources.chain(builds) {
            let Some((hash, bytes)) = blob else {
                let message = format!("step {}: the source {path} was not packed", step.name);
                return Err(ApiError::InvalidPipeline(message));
            };
            // Each blob is looked up once, however many steps use it.
            let found = match sizes.get(hash) {
                Some(found) => *found,
                None => *sizes.entry(hash).or_insert(state.blobs.renew(hash).await?),
            };
            if let Some(found) = found
                && found != *bytes
            {
                let message = format!("step {}: blob {hash} has {found} bytes, not {bytes}", step.name);
                return Err(ApiError::InvalidPipeline(message));
            }
        }
    }
    for (hash, _) in sizes.iter().filter(|(_, found)| found.is_some()) {
        state.blobs.hold(hash).await;
    }
    let missing: Vec<BlobHash> =
        sizes.into_iter().filter(|(_, found)| found.is_none()).map(|(hash, _)| hash.clone()).collect();
    if missing.is_empty() { Ok(()) } else { Err(ApiError::BlobsMissing(missing)) }
}
