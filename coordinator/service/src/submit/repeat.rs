//! Submits a run's pipeline again, as a new run with the same sources, values and labels.

use longshore_core::journal::Entry;
use longshore_core::view::RunSummary;
use longshore_protocol::RunId;
use longshore_wire::repositories::labels::{REPEATS, repository_of};
use longshore_wire::runs::{RepeatRequest, SANDBOX_LABEL};

use super::{Ticket, hash};
use crate::caller::Caller;
use crate::error::ServiceError;
use crate::service::Service;

impl Service {
    /// Repeats a settled run for its original tenant. Returns whether the resulting run is new, and its summary.
    pub async fn repeat(
        &self,
        caller: Caller,
        old: RunId,
        RepeatRequest { run, no_cache }: RepeatRequest,
        key: Option<&[u8]>,
    ) -> Result<(bool, RunSummary), ServiceError> {
        let found = self.own_run_of(&caller, old).await?;
        let Some(Entry::Submitted { tenant, mut pipeline, .. }) = found.store.first_entry(old).await? else {
            return Err(ServiceError::NotFound("run"));
        };
        if pipeline.labels.contains_key(SANDBOX_LABEL) {
            return Err(ServiceError::NothingToRetry("a sandbox never runs again"));
        }
        if found.summary.outcome.is_none() {
            return Err(ServiceError::RunOpen);
        }
        if repository_of(&found.summary).is_some() {
            pipeline.labels.insert(REPEATS.to_owned(), old.to_string());
        }
        // A repeated run contains older work, so it must not cancel the other runs in its concurrency group. It waits
        // for them instead.
        pipeline.concurrency.iter_mut().for_each(|group| group.cancel = false);
        pipeline.no_cache |= no_cache;
        let pipeline_hash = hash(&(old, no_cache))?;
        self.submit(Ticket::for_tenant(caller, tenant, run, key)?, *pipeline, pipeline_hash).await
    }
}
