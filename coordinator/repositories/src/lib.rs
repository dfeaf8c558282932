//! Connected repositories: [`git`] mirrors them, [`forges`] talks to their Git hosts, and [`Repositories`] has the
//! operations that people and webhooks ask for. The crate `ci` turns the queued events into runs.

mod connect;
pub mod deliveries;
mod events;
pub mod forges;
pub mod git;
mod identity;
mod job_caches;
mod job_hints;
mod reruns;
mod views;

use std::collections::BTreeMap;
use std::sync::Arc;

use longshore_documents::repositories::{Refusals, RepositoryConfig};
use longshore_service::Service;
use parking_lot::Mutex;

use self::forges::Budgets;
pub use self::job_hints::{JobHints, JobNews};

/// Connects repositories and queues their events. The API, the web UI and CI share one instance.
pub struct Repositories {
    /// The service layer, which gives access to runs and to the store.
    pub service: Arc<Service>,
    /// `None` if this coordinator serves no repositories.
    pub config: Option<Arc<RepositoryConfig>>,
    refusals: Refusals,
    forge_budgets: Budgets,
    job_hints: Mutex<BTreeMap<String, Arc<JobHints>>>,
    /// This lock is held while a repository's record is read, changed and saved, so that concurrent edits do not
    /// overwrite each other.
    repository_edits: tokio::sync::Mutex<()>,
}

impl Repositories {
    /// Creates the repository service. Without a `config`, stored repositories can be read, but none can be connected.
    pub fn new(service: Arc<Service>, config: Option<RepositoryConfig>) -> Self {
        Self {
            service,
            config: config.map(Arc::new),
            refusals: Refusals::default(),
            forge_budgets: Budgets::default(),
            repository_edits: tokio::sync::Mutex::default(),
            job_hints: Mutex::default(),
        }
    }

    /// Gets the deliveries about the jobs of the repository with this id, for as long as the caller keeps the result.
    pub fn job_hints(&self, repository: &str) -> Arc<JobHints> {
        let mut all = self.job_hints.lock();
        // Forget the repositories that nobody listens for any more.
        all.retain(|_, hints| Arc::strong_count(hints) > 1);
        Arc::clone(all.entry(repository.to_owned()).or_default())
    }
}
