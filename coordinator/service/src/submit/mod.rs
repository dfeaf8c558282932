//! Submits runs. Submitting is idempotent, both by run id and by idempotency key.

mod checkouts;
pub mod file;
mod repeat;

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use longshore_core::view::RunSummary;
use longshore_documents::accounts::{SubmitKeys, Usage};
use longshore_documents::repositories::scope::{check_unscoped, check_unscoped_builds};
use longshore_driver::request::{Request, Submit, SubmitReply};
use longshore_pipeline::{Pipeline, RowData, RowSource, SourceDir, breaches, validate};
use longshore_protocol::features::Build;
use longshore_protocol::policy::Policy;
use longshore_protocol::{BlobHash, RunId};
use longshore_storage::store::cleanup::FORMER_LAYERS;
use longshore_storage::store::runs::Submitted;
use longshore_wire::audit::Action;
use longshore_wire::repositories::labels::REPOSITORY;
use longshore_wire::runs::{SANDBOX_LABEL, SubmitRequest};

use crate::audit::Audited;
use crate::caller::Caller;
use crate::error::ServiceError;
use crate::policy::by_step;
use crate::service::Service;

/// The maximum length of an idempotency key, as is usual in other APIs.
const KEY_BYTES_MAX: usize = 255;

/// The owner of a new run, and the ids by which a repeated request is recognised.
pub struct Ticket {
    /// The caller who submits the run.
    pub by: Caller,
    /// The tenant that will own the run.
    pub tenant: String,
    /// The id of the new run.
    pub run: RunId,
    /// The [`key_id`] of the request's idempotency key, if it has one.
    pub key: Option<String>,
}

impl Ticket {
    /// Identifies a new run that the caller submits for their own tenant. If `run` is `None`, a run id is generated.
    pub fn of(caller: Caller, run: Option<RunId>, key: Option<&[u8]>) -> Result<Self, ServiceError> {
        let tenant = caller.own_tenant()?;
        Self::for_tenant(caller, tenant, run, key)
    }

    pub(crate) fn for_tenant(
        caller: Caller,
        tenant: String,
        run: Option<RunId>,
        key: Option<&[u8]>,
    ) -> Result<Self, ServiceError> {
        if run == Some(FORMER_LAYERS) {
            return Err(ServiceError::BadRequest("a run's id must not be the nil UUID".to_owned()));
        }
        let key = key.map(|key| key_id(&tenant, key)).transpose()?;
        Ok(Self { by: caller, tenant, run: run.unwrap_or_default(), key })
    }
}

/// Rejects a client's pipeline that poses as the run of a sandbox or a repository, because other code trusts such runs.
fn check_reserved(pipeline: &Pipeline) -> Result<(), ServiceError> {
    let reserved = [(SANDBOX_LABEL, "sandboxes"), (REPOSITORY, "repositories")];
    match reserved.into_iter().find(|(label, _)| pipeline.labels.contains_key(*label)) {
        Some((label, of)) => Err(ServiceError::InvalidPipeline(format!("the label `{label}` marks the runs of {of}"))),
        None => check_unscoped(pipeline).map_err(ServiceError::InvalidPipeline),
    }
}

impl Service {
    /// Submits a pipeline that a client has planned, unless it sets fields that only the coordinator may set.
    /// `key` is the client's idempotency key. Returns whether the run is new, and its summary.
    pub async fn submit_request(
        &self,
        caller: Caller,
        request: SubmitRequest,
        key: Option<&[u8]>,
    ) -> Result<(bool, RunSummary), ServiceError> {
        let SubmitRequest { run, pipeline } = request;
        if pipeline.steps.iter().any(|step| step.spec.features.sandbox.is_some()) {
            // Clients must not set the `sandbox` field, because it names a snapshot, which could belong to another
            // tenant.
            return Err(ServiceError::InvalidPipeline(
                "`spec.extras.sandbox` must be empty: the coordinator fills it".to_owned(),
            ));
        }
        check_reserved(&pipeline)?;
        let ticket = Ticket::of(caller, run, key)?;
        let pipeline_hash = hash(&pipeline)?;
        self.submit(ticket, pipeline, pipeline_hash).await
    }

    /// Submits a pipeline. Returns whether the run is new, and its summary. If the idempotency key was used before, the
    /// summary describes the run that first used it.
    pub fn submit(
        &self,
        ticket: Ticket,
        pipeline: Pipeline,
        pipeline_hash: String,
    ) -> BoxFuture<'_, Result<(bool, RunSummary), ServiceError>> {
        Box::pin(async move {
            let policy = self.policy().await?;
            match self.submit_under(&policy, &ticket, pipeline, pipeline_hash.clone()).await? {
                None => Ok((true, self.stored_summary(ticket.run).await?)),
                Some(known) => Ok((false, self.summary_if_same(&ticket, known, pipeline_hash).await?)),
            }
        })
    }

    /// Like [`submit`](Self::submit), for a caller that has read the policy and needs no summary. If a run has the
    /// ticket's id or key already, returns that run and submits nothing.
    pub async fn submit_under(
        &self,
        policy: &Policy,
        ticket: &Ticket,
        mut pipeline: Pipeline,
        pipeline_hash: String,
    ) -> Result<Option<RunId>, ServiceError> {
        let tenant = &ticket.tenant;
        let run = ticket.run;
        // Validate on the server too, because third-party clients can send a pipeline that was never validated.
        validate(&pipeline).map_err(ServiceError::InvalidPipeline)?;
        // The request for a sandbox chooses its builds too.
        if !pipeline.labels.contains_key(REPOSITORY) {
            check_unscoped_builds(&pipeline).map_err(ServiceError::InvalidPipeline)?;
        }
        let limits = self.limits.of(tenant);
        let usage = Usage::of(&pipeline);
        if self.history.as_ref().is_some_and(|history| history.is_of_another_process(run)) {
            return Err(ServiceError::RunExists(run));
        }
        let blobs = match self.prepare(policy, tenant, &mut pipeline, usage).await {
            Ok(blobs) => blobs,
            // A repeated request succeeds even if the run's blobs have since been deleted, or the policy has changed.
            Err(refusal) => return self.repeated(ticket).await?.ok_or(refusal).map(Some),
        };
        let entry = Audited { action: Action::Submit, run: Some(run), subject: pipeline.name.clone() };
        let key = ticket.key.clone();
        let submit = Box::new(Submit { run, key, tenant: tenant.clone(), pipeline, pipeline_hash, usage, limits });
        match self.audited(&ticket.by, entry, |reply| Request::Submit { submit, reply }).await? {
            SubmitReply::New => {
                self.uploads.release(tenant, &blobs);
                Ok(None)
            }
            SubmitReply::Known(known) => Ok(Some(known)),
            SubmitReply::OverLimit(exceeded) => {
                Err(ServiceError::OverLimit(format!("with this run tenant {tenant} would have {exceeded}")))
            }
        }
    }

    /// Checks that a tenant may submit a pipeline, and completes it. Returns the blobs that it uses.
    async fn prepare(
        &self,
        policy: &Policy,
        tenant: &str,
        pipeline: &mut Pipeline,
        usage: Usage,
    ) -> Result<Vec<BlobHash>, ServiceError> {
        self.admit(tenant, usage)?;
        let found = breaches(policy, tenant, pipeline);
        if !found.is_empty() {
            return Err(ServiceError::Breaches(by_step(&found), found));
        }
        let blobs = check_blobs(self, tenant, pipeline).await?;
        self.add_durations(tenant, pipeline).await?;
        self.prepare_signing(pipeline).await?;
        Ok(blobs)
    }

    /// Rejects a run that would exceed its tenant's limits even if the tenant had no other runs. Waiting would not
    /// help, so the error is `TooLarge` and not `OverLimit`.
    pub(crate) fn admit(&self, tenant: &str, usage: Usage) -> Result<(), ServiceError> {
        let alone = |exceeded| ServiceError::TooLarge(format!("this run alone gives tenant {tenant} {exceeded}"));
        self.limits.of(tenant).check(usage).map_err(alone)
    }

    /// The existing run with the ticket's idempotency key or run id, if any.
    pub async fn repeated(&self, ticket: &Ticket) -> Result<Option<RunId>, ServiceError> {
        let of_key = match &ticket.key {
            Some(key) => self.store.get::<SubmitKeys>(key).await?,
            None => None,
        };
        let run = of_key.unwrap_or(ticket.run);
        Ok(self.store.submitted(run).await?.map(|_| run))
    }

    pub(crate) async fn summary_if_same(
        &self,
        ticket: &Ticket,
        taken: RunId,
        pipeline_hash: String,
    ) -> Result<RunSummary, ServiceError> {
        if self.store.submitted(taken).await? != Some(Submitted { pipeline_hash, tenant: ticket.tenant.clone() }) {
            return Err(if taken == ticket.run {
                ServiceError::RunExists(taken)
            } else {
                ServiceError::KeyReused(taken)
            });
        }
        self.stored_summary(taken).await
    }

    async fn stored_summary(&self, run: RunId) -> Result<RunSummary, ServiceError> {
        Ok(self.store.summary(run).await?.ok_or(ServiceError::NotFound("run"))?.0)
    }
}

/// The document id for an idempotency key. Keys of different tenants never collide.
pub fn key_id(tenant: &str, key: &[u8]) -> Result<String, ServiceError> {
    if !(1..=KEY_BYTES_MAX).contains(&key.len()) {
        return Err(ServiceError::BadRequest(format!("an Idempotency-Key must have 1 to {KEY_BYTES_MAX} bytes")));
    }
    Ok(blake3::keyed_hash(blake3::hash(tenant.as_bytes()).as_bytes(), key).to_string())
}

/// Hashes a request after it was parsed, so that whitespace and unknown fields do not affect the hash.
pub fn hash(request: &impl serde::Serialize) -> Result<String, ServiceError> {
    let json = serde_json::to_vec(request).map_err(|error| ServiceError::BadRequest(error.to_string()))?;
    Ok(BlobHash::of(&json).to_string())
}

/// Checks that the tenant has uploaded all sources and rows of a pipeline, and returns their hashes. Otherwise the run
/// would fail on a worker, long after the client has disconnected.
async fn check_blobs(service: &Service, tenant: &str, pipeline: &Pipeline) -> Result<Vec<BlobHash>, ServiceError> {
    let mut sizes = BTreeMap::new();
    for step in &pipeline.steps {
        if step.cache.as_ref().is_some_and(|cache| !cache.files.is_empty() && cache.files_hash.is_none()) {
            return Err(ServiceError::InvalidPipeline(format!(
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
            return Err(ServiceError::InvalidPipeline(format!("step {}: the rows of {path} were not read", step.name)));
        }
        for (path, blob) in sources.chain(builds) {
            let not_packed = || format!("step {}: the source {path} was not packed", step.name);
            blobs.push(blob.as_ref().ok_or_else(|| ServiceError::InvalidPipeline(not_packed()))?);
        }
        blobs.extend(step.sources.iter().flat_map(SourceDir::blobs));
        blobs.extend(step.spec.features.volume_mounts().flat_map(|mount| &mount.files));
        for (hash, bytes) in blobs {
            // Each blob is looked up once, however many steps use it.
            let found = match sizes.get(hash) {
                Some(found) => *found,
                None => *sizes.entry(hash).or_insert(service.renew_blob(tenant, hash).await?),
            };
            if let Some(found) = found
                && found != *bytes
            {
                let message = format!("step {}: blob {hash} has {found} bytes, not {bytes}", step.name);
                return Err(ServiceError::InvalidPipeline(message));
            }
        }
    }
    for (hash, _) in sizes.iter().filter(|(_, found)| found.is_some()) {
        service.blobs.hold(hash).await;
    }
    let missing: Vec<_> = sizes.iter().filter(|(_, found)| found.is_none()).map(|(hash, _)| (*hash).clone()).collect();
    if missing.is_empty() { Ok(sizes.into_keys().cloned().collect()) } else { Err(ServiceError::BlobsMissing(missing)) }
}
