//! Builds the API's description of a stored repository, and opens connections to repositories.

use longshore_documents::repositories::{Notes, Overviews, RunnersViews, StoredRepository, WaitingTriggers};
use longshore_protocol::process::wall_ms;
use longshore_service::ServiceError;
use longshore_service::caller::Caller;
use longshore_wire::repositories::Repository;
use longshore_wire::repositories::requests::RepositoryView;
use longshore_wire::tokens::Scope;

use crate::Repositories;
use crate::forges::{Connection, Expected};
use crate::git::Address;

/// The maximum number of waiting events that are shown for a repository.
const WAITING_MAX: u32 = 100;

impl Repositories {
    /// Describes all repositories that the caller may see.
    pub async fn repository_views(&self, caller: &Caller) -> Result<Vec<RepositoryView>, ServiceError> {
        let mut views = Vec::new();
        for repository in self.service.all_repositories().await?.into_iter().filter(|it| caller.sees_repository(it)) {
            views.push(self.view_of(caller, repository).await?);
        }
        Ok(views)
    }

    /// Describes a repository, with its pipeline files, its notes for the operator, and the events that are waiting for
    /// approval.
    pub async fn view_of(&self, caller: &Caller, repository: Repository) -> Result<RepositoryView, ServiceError> {
        let prefix = repository.prefix();
        let now = wall_ms();
        let mut notes = self.service.store.list::<Notes>(&prefix).await?;
        // Hide the operator's warnings (`notes`) from read-only visitors, because the warnings quote errors from git
        // and the Git host.
        let sees_problems = caller.repositories.is_none() || caller.grant.allows(Scope::Submit);
        notes.retain(|note| note.is_current(now) && sees_problems);
        let shows_jobs = sees_problems && repository.runners.is_some();
        let jobs = if shows_jobs { self.service.store.get::<RunnersViews>(&repository.id).await? } else { None };
        Ok(RepositoryView {
            overview: self.service.store.get::<Overviews>(&repository.id).await?.unwrap_or_default(),
            page: self.service.link(&format!("/repositories/{}", repository.id)),
            waiting: self.service.store.page::<WaitingTriggers>(&prefix, "", WAITING_MAX).await?,
            notes,
            jobs,
            repository,
        })
    }

    /// Creates a connection with the stored credentials. The error is a message for the operator.
    pub fn connection(&self, stored: &StoredRepository) -> Result<Connection, String> {
        let Repository { url, forge, .. } = &stored.repository;
        let access = stored.credentials(self.service.secrets.key())?.access;
        Connection::new(Address::parse(url)?, *forge, access, Expected::of(&stored.repository), &self.forge_budgets)
    }
}
