//! Empties what a repository's jobs have left to later jobs.

use longshore_documents::repositories::{CacheEntries, WarmGenerations};
use longshore_service::ServiceError;
use longshore_service::caller::Caller;
use longshore_storage::store::documents::Collection as _;
use longshore_wire::audit::Action;
use longshore_wire::repositories::runners::ClearedCaches;

use crate::Repositories;

impl Repositories {
    /// Empties the warm directories of all labels, and deletes the entries of `actions/cache`.
    pub async fn clear_caches(&self, caller: &Caller, id: &str) -> Result<ClearedCaches, ServiceError> {
        let service = &self.service;
        let alone = self.repository_edits.lock().await;
        let repository = service.repository(caller, id).await?.repository;
        let generation = service.store.get::<WarmGenerations>(&repository.id).await?.unwrap_or_default();
        let entries = service.store.list::<CacheEntries>(&repository.prefix()).await?;
        let mut changes = WarmGenerations::put(&repository.id, &(generation + 1), None);
        changes.extend(entries.iter().flat_map(|entry| CacheEntries::delete(&entry.id)));
        service.save_audited(caller, Action::ClearCaches, repository.name, changes).await?;
        drop(alone);
        // The dispatcher replaces the idle runners, which still have the old directories.
        self.job_hints(&repository.id).notify_one();
        for entry in &entries {
            entry.remove_blob(&service.blobs).await;
        }
        Ok(ClearedCaches { entries: entries.len() as u64, bytes: entries.iter().map(|entry| entry.bytes).sum() })
    }
}
