//! Accepts a submitted run, unless it is a duplicate or exceeds its tenant's limits. Only the writer can decide that
//! correctly for concurrent requests.

use longshore_core::journal::{Input, Millis};
use longshore_documents::accounts::SubmitKeys;
use longshore_documents::repositories::RunNumbers;
use longshore_storage::store::StoreError;
use longshore_storage::store::documents::Collection;
use longshore_wire::repositories::id_of;
use longshore_wire::repositories::labels::{FILE, NUMBER, REPOSITORY};

use super::Writer;
use super::changes::Changes;
use super::documents::read;
use crate::request::{Submit, SubmitReply};

/// How long an idempotency key is kept. This is longer than any client keeps retrying a request.
const KEY_MS: Millis = 24 * 60 * 60 * 1000;

impl Writer {
    pub(super) async fn submit(&mut self, submit: Submit, changes: &mut Changes) -> Result<SubmitReply, StoreError> {
        let Submit { run, key, tenant, mut pipeline, pipeline_hash, usage, limits } = submit;
        let of_key = match &key {
            Some(key) => read::<SubmitKeys>(&*self.shared.store, &changes.batch.documents, key).await?,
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
        if let Some(name) = pipeline.labels.get(REPOSITORY).filter(|_| pipeline.labels.contains_key(FILE)) {
            let repository = id_of(name);
            let documents = &mut changes.batch.documents;
            let number = read::<RunNumbers>(&*self.shared.store, documents, &repository).await?.unwrap_or(0) + 1;
            documents.extend(RunNumbers::put(&repository, &number, None));
            pipeline.labels.insert(NUMBER.to_owned(), number.to_string());
        }
        self.usage.add(run, &tenant, || usage);
        changes.hashes.insert(run, pipeline_hash);
        self.apply(&Input::Submit { run, tenant, pipeline: Box::new(pipeline) }, changes);
        Ok(SubmitReply::New)
    }
}
