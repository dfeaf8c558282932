//! Takes a run, once per id and per idempotency key.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::{Extension, Json};
use longshore_core::view::RunSummary;
use longshore_pipeline::{Pipeline, RowData, RowSource, SourceDir, validate};
use longshore_protocol::features::Build;
use longshore_protocol::{BlobHash, RunId};

use super::auth::Caller;
use super::error::ApiError;
use super::policy;
use super::state::ApiState;
use super::types::{IDEMPOTENCY_KEY, SANDBOX_LABEL, SubmitRequest, SubmittedRun};
use super::warnings::{Lenient, Warnings};
use crate::accounts::{Action, Usage};
use crate::driver::request::{Request, Submit, SubmitReply};
use crate::repositories::labels::REPOSITORY;
use crate::repositories::scope::check_unscoped;
use crate::store::documents::Kind;
use crate::store::runs::Submitted;

/// As other APIs have it.
const KEY_BYTES_MAX: usize = 255;

/// Whose run it is, and by what a repeat is known.
pub(crate) struct Ticket {
    pub(crate) by: Caller,
    pub(crate) tenant: String,
    pub(crate) run: RunId,
    /// The id of the document of its `Idempotency-Key`.
    pub(crate) key: Option<String>,
}

impl Ticket {
    pub(super) fn of(caller: Caller, run: Option<RunId>, headers: &HeaderMap) -> Result<Self, ApiError> {
        let tenant = caller.own_tenant()?;
        Self::for_tenant(caller, tenant, run, headers)
    }

    pub(super) fn for_tenant(
        caller: Caller,
        tenant: String,
        run: Option<RunId>,
        headers: &HeaderMap,
    ) -> Result<Self, ApiError> {
        let key = headers.get(IDEMPOTENCY_KEY).map(|key| key_id(&tenant, key.as_bytes())).transpose()?;
        Ok(Self { by: caller, tenant, run: run.unwrap_or_default(), key })
    }
}

/// 201 for a new run, 200 for a repeat, 409 if the id or the key belongs to another pipeline.
pub(super) async fn submit(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    Extension(warnings): Extension<Warnings>,
    headers: HeaderMap,
    request: Result<Lenient<SubmitRequest>, ApiError>,
) -> Result<(StatusCode, Json<SubmittedRun>), ApiError> {
    let Lenient(SubmitRequest { run, pipeline }) = request?;
    if pipeline.steps.iter().any(|step| step.spec.features.sandbox.is_some()) {
        // It names a snapshot, which could be another tenant's.
        return Err(ApiError::InvalidPipeline(
            "`spec.extras.sandbox` must be empty: the coordinator fills it".to_owned(),
        ));
    }
    check_reserved(&pipeline)?;
    let (ticket, pipeline_hash) = (Ticket::of(caller, run, &headers)?, hash(&pipeline)?);
    Ok(answer(state.submit(ticket, pipeline, pipeline_hash).await?, &warnings))
}

/// Others trust the runs that have these labels.
pub(super) fn check_reserved(pipeline: &Pipeline) -> Result<(), ApiError> {
    let reserved = [(SANDBOX_LABEL, "sandboxes"), (REPOSITORY, "repositories")];
    match reserved.into_iter().find(|(label, _)| pipeline.labels.contains_key(*label)) {
        Some((label, of)) => Err(ApiError::InvalidPipeline(format!("the label `{label}` marks the runs of {of}"))),
        None => check_unscoped(pipeline).map_err(ApiError::InvalidPipeline),
    }
}

pub(super) fn answer((is_new, summary): (bool, RunSummary), warnings: &Warnings) -> (StatusCode, Json<SubmittedRun>) {
    let status = if is_new { StatusCode::CREATED } else { StatusCode::OK };
    (status, Json(SubmittedRun { summary, warnings: warnings.all() }))
}

impl ApiState {
    /// Returns whether the run is new. If the key is known, the run is the one that came with it first.
    pub(crate) async fn submit(
        &self,
        ticket: Ticket,
        pipeline: Pipeline,
        pipeline_hash: String,
    ) -> Result<(bool, RunSummary), ApiError> {
        let (tenant, run) = (&ticket.tenant, ticket.run);
        // Clients other than ours may send anything.
        validate(&pipeline).map_err(ApiError::InvalidPipeline)?;
        let (limits, usage) = (self.limits.of(tenant), Usage::of(&pipeline));
        if self.history.as_ref().is_some_and(|history| history.is_of_another_process(run)) {
            return Err(ApiError::RunExists(run));
        }
        let mut blobs = Vec::new();
        // A repeat succeeds even if the run's blobs are gone.
        if self.repeated(&ticket).await?.is_none() {
            self.admit(tenant, usage)?;
            self.check_policy(tenant, &pipeline, policy::by_step).await?;
            blobs = check_blobs(self, tenant, &pipeline).await?;
        }
        let deed = (Action::Submit, Some(run), pipeline.name.clone());
        let (key, hash) = (ticket.key.clone(), pipeline_hash.clone());
        let submit =
            Box::new(Submit { run, key, tenant: tenant.clone(), pipeline, pipeline_hash: hash, usage, limits });
        let (is_new, taken) = match self.audited(&ticket.by, deed, |reply| Request::Submit { submit, reply }).await? {
            SubmitReply::New => (true, run),
            SubmitReply::Known(known) => (false, known),
            SubmitReply::OverLimit(exceeded) => {
                return Err(ApiError::OverLimit(format!("with this run tenant {tenant} would have {exceeded}")));
            }
        };
        self.uploads.release(tenant, &blobs);
        Ok((is_new, self.summary_if_same(&ticket, taken, pipeline_hash).await?))
    }

    /// Refuses a run that could never be within its tenant's limits. Waiting would not help, so this is no 429.
    pub(super) fn admit(&self, tenant: &str, usage: Usage) -> Result<(), ApiError> {
        let alone = |exceeded| ApiError::TooLarge(format!("this run alone gives tenant {tenant} {exceeded}"));
        self.limits.of(tenant).check(usage).map_err(alone)
    }

    /// The run that has this key or id already.
    pub(super) async fn repeated(&self, ticket: &Ticket) -> Result<Option<RunId>, ApiError> {
        let of_key = match &ticket.key {
            Some(key) => self.store.read(Kind::SubmitKey, key).await?,
            None => None,
        };
        let run = of_key.unwrap_or(ticket.run);
        Ok(self.store.submitted(run).await?.map(|_| run))
    }

    pub(super) async fn summary_if_same(
        &self,
        ticket: &Ticket,
        taken: RunId,
        pipeline_hash: String,
    ) -> Result<RunSummary, ApiError> {
        if self.store.submitted(taken).await? != Some(Submitted { pipeline_hash, tenant: ticket.tenant.clone() }) {
            return Err(if taken == ticket.run { ApiError::RunExists(taken) } else { ApiError::KeyReused(taken) });
        }
        Ok(self.store.summary(taken).await?.ok_or(ApiError::NotFound("run"))?.0)
    }
}

/// The id of a key's document. Each tenant has its own keys.
pub(crate) fn key_id(tenant: &str, key: &[u8]) -> Result<String, ApiError> {
    if !(1..=KEY_BYTES_MAX).contains(&key.len()) {
        return Err(ApiError::BadRequest(format!("an Idempotency-Key has 1 to {KEY_BYTES_MAX} bytes")));
    }
    Ok(blake3::keyed_hash(blake3::hash(tenant.as_bytes()).as_bytes(), key).to_string())
}

/// The hash of a parsed request: spaces and unknown keys make no difference.
pub(crate) fn hash(request: &impl serde::Serialize) -> Result<String, ApiError> {
    let json = serde_json::to_vec(request).map_err(|error| ApiError::BadRequest(error.to_string()))?;
    Ok(BlobHash::of(&json).to_string())
}

/// Rejects a pipeline whose directories or rows the tenant has not uploaded. Otherwise it would fail on a worker, long after the client
/// has gone. Returns its blobs.
async fn check_blobs(state: &ApiState, tenant: &str, pipeline: &Pipeline) -> Result<Vec<BlobHash>, ApiError> {
    let mut sizes = BTreeMap::new();
    for step in &pipeline.steps {
        if step.cache.as_ref().is_some_and(|cache| !cache.files.is_empty() && cache.files_hash.is_none()) {
            return Err(ApiError::InvalidPipeline(format!(
                "step {}: the files of its cache were not hashed",
                step.name
            )));
        }
        let builds = step.spec.features.builds().flat_map(Build::with_parents).map(|build| (&build.path, &build.blob));
        let sources = step.sources.iter().map(|source| (&source.path, &source.blob));
        let mut blobs: Vec<_> = step.for_each.iter().flat_map(|rows| &rows.data).flat_map(RowData::blobs).collect();
        if let Some(RowSource::File { path }) = step.for_each.as_ref().map(|rows| &rows.source)
            && blobs.is_empty()
        {
            return Err(ApiError::InvalidPipeline(format!("step {}: the rows of {path} were not read", step.name)));
        }
        for (path, blob) in sources.chain(builds) {
            let not_packed = || format!("step {}: the source {path} was not packed", step.name);
            blobs.push(blob.as_ref().ok_or_else(|| ApiError::InvalidPipeline(not_packed()))?);
        }
        blobs.extend(step.sources.iter().flat_map(SourceDir::blobs));
        for (hash, bytes) in blobs {
            // Each blob is looked up once, however many steps use it.
            let found = match sizes.get(hash) {
                Some(found) => *found,
                None => *sizes.entry(hash).or_insert(state.renew_blob(tenant, hash).await?),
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
    let missing: Vec<_> = sizes.iter().filter(|(_, found)| found.is_none()).map(|(hash, _)| (*hash).clone()).collect();
    if missing.is_empty() { Ok(sizes.into_keys().cloned().collect()) } else { Err(ApiError::BlobsMissing(missing)) }
}
