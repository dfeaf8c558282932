//! Accepts a submitted run, unless it is a duplicate or exceeds its tenant's limits. Only the writer can decide that
//! correctly for concurrent requests.

use longshore_core::journal::{Input, Millis};
use longshore_documents::accounts::SubmitKeys;
use longshore_protocol::RunId;
use longshore_storage::store::StoreError;
use longshore_storage::store::documents::Collection;

use super::Writer;
use super::changes::Changes;
use crate::request::{Submit, SubmitReply};

/// How long an idempotency key is kept. This is longer than any client keeps retrying a request.
const KEY_MS: Millis = 24 * 60 * 60 * 1000;

impl Writer {
    pub(super) async fn submit(&mut self, submit: Submit, changes: &mut Changes) -> Result<SubmitReply, StoreError> {
        let Submit { run, key, tenant, pipeline, pipeline_hash, usage, limits } = submit;
        let of_key = match &key {
            Some(key) => self.run_of_key(key, changes).await?,
            None => None,
        };
        for run in of_key.into_iter().chain([run]) {
            // Look for a duplicate in the store too, because the core forgets runs that are done.
            if self.core.run_summary(run).is_some() || self.shared.store.is_known(run).await? {
                return Ok(SubmitReply::Known(run));
            }
        }
        if let Err(exceeded) = limits.check(self.usage.of(&tenant).plus(usage)) {
            return Ok(SubmitReply::OverLimit(exceeded));
        }
        if let Some(key) = key {
            changes.batch.documents.extend(SubmitKeys::put(&key, &run, Some(self.now + KEY_MS)));
        }
        self.usage.add(run, &tenant, || usage);
        changes.hashes.insert(run, pipeline_hash);
        self.apply(&Input::Submit { run, tenant, pipeline: Box::new(pipeline) }, changes);
        Ok(SubmitReply::New)
    }

    async fn run_of_key(&mut self, key: &str, changes: &mut Changes) -> Result<Option<RunId>, StoreError> {
        if let Some(in_batch) = changes.batch.documents.get(&(SubmitKeys::KIND, SubmitKeys::id(key))) {
            return Ok(in_batch.as_ref().and_then(|document| serde_json::from_str(&document.json).ok()));
        }
        match self.shared.store.get_for_writer::<SubmitKeys>(key).await {
            // If the stored record of this idempotency key is unreadable, treat the key as unused. Returning the error
            // would make this coordinator stop leading.
            Err(StoreError::Unreadable { .. }) => Ok(None),
            found => found,
        }
    }
}
