//! Accepts a submitted run, unless it is a duplicate or exceeds its tenant's limits. Only the writer can decide that
//! correctly for concurrent requests.

use std::collections::{BTreeMap, BTreeSet};

use longshore_core::journal::{Input, Millis};
use longshore_documents::accounts::SubmitKeys;
use longshore_documents::repositories::RunNumbers;
use longshore_protocol::RunId;
use longshore_storage::store::StoreError;
use longshore_storage::store::documents::Collection;
use longshore_wire::repositories::id_of;
use longshore_wire::repositories::labels::{FILE, NUMBER, REPOSITORY};

use super::Writer;
use super::changes::Changes;
use super::documents::read;
use crate::inputs::Arrival;
use crate::request::{Request, Submit, SubmitReply};

/// How long an idempotency key is kept. This is longer than any client keeps retrying a request.
const KEY_MS: Millis = 24 * 60 * 60 * 1000;

/// The stored runs and idempotency keys that the submissions of one batch could repeat.
#[derive(Default)]
pub(super) struct KnownRuns {
    runs: BTreeSet<RunId>,
    by_key: BTreeMap<String, RunId>,
}

fn submit_of(request: &Request) -> Option<&Submit> {
    match request {
        Request::Submit { submit, .. } => Some(submit),
        Request::Audited { request, .. } => submit_of(request),
        _ => None,
    }
}

impl Writer {
    /// Looks for the duplicates of all submissions of a batch at once. The store must be asked, because the core forgets
    /// runs that are done.
    pub(super) async fn look_up_submitted(&self, batch: &[Arrival]) -> Result<KnownRuns, StoreError> {
        let requests =
            batch.iter().filter_map(|arrival| if let Arrival::Request(it) = arrival { Some(it) } else { None });
        let submits: Vec<&Submit> = requests.filter_map(submit_of).collect();
        let keys: Vec<String> = submits.iter().filter_map(|submit| submit.key.as_deref().map(SubmitKeys::id)).collect();
        let mut known = KnownRuns::default();
        if !keys.is_empty() {
            // An unreadable key counts as missing, because an error would make this coordinator stop leading.
            let stored = self.shared.store.documents_for_writer(SubmitKeys::KIND, &keys).await?.into_iter();
            known.by_key = stored.filter_map(|(id, json)| Some((id, serde_json::from_str(&json).ok()?))).collect();
        }
        let runs: Vec<RunId> = submits.iter().map(|submit| submit.run).chain(known.by_key.values().copied()).collect();
        if !runs.is_empty() {
            known.runs = self.shared.store.known_runs(&runs).await?;
        }
        Ok(known)
    }

    pub(super) async fn submit(&mut self, submit: Submit, changes: &mut Changes) -> Result<SubmitReply, StoreError> {
        let Submit { run, key, tenant, mut pipeline, pipeline_hash, usage, limits } = submit;
        let of_key = key.as_deref().and_then(|key| changes.known.by_key.get(&SubmitKeys::id(key)).copied());
        for run in of_key.into_iter().chain([run]) {
            if self.core.run_summary(run).is_some() || changes.known.runs.contains(&run) {
                return Ok(SubmitReply::Known(run));
            }
        }
        if let Err(exceeded) = limits.check(self.usage.of(&tenant).plus(usage)) {
            return Ok(SubmitReply::OverLimit(exceeded));
        }
        if let Some(key) = key {
            changes.known.by_key.insert(SubmitKeys::id(&key), run);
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
