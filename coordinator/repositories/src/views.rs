//! Shows a stored repository, and opens the connection to it.

use longshore_documents::repositories::{StoredRepository, range};
use longshore_protocol::process::wall_ms;
use longshore_service::ServiceError;
use longshore_service::caller::Caller;
use longshore_storage::store::documents::Kind;
use longshore_wire::repositories::Repository;
use longshore_wire::repositories::note::Note;
use longshore_wire::repositories::requests::RepositoryView;
use longshore_wire::tokens::Scope;

use crate::Repositories;
use crate::forges::{Connection, Expected};
use crate::git::Address;

/// As many as a page has room for.
const WAITING_MAX: u32 = 100;

impl Repositories {
    pub async fn repository_views(&self, caller: &Caller) -> Result<Vec<RepositoryView>, ServiceError> {
        let mut views = Vec::new();
        for repository in self.service.all_repositories().await?.into_iter().filter(|it| caller.sees_repository(it)) {
            views.push(self.view_of(caller, repository).await?);
        }
        Ok(views)
    }

    pub async fn view_of(&self, caller: &Caller, repository: Repository) -> Result<RepositoryView, ServiceError> {
        let prefix = repository.prefix();
        let now = wall_ms();
        let mut notes: Vec<Note> = self.service.store.read_all(range(Kind::Note, &prefix, u32::MAX)).await?;
        // They quote git and the forge.
        notes.retain(|note| {
            note.is_current(now) && (caller.repositories.is_none() || caller.grant.allows(Scope::Submit))
        });
        Ok(RepositoryView {
            overview: self.service.store.read(Kind::Overview, &repository.id).await?.unwrap_or_default(),
            page: self.service.link(&format!("/repositories/{}", repository.id)),
            waiting: self.service.store.read_all(range(Kind::WaitingTrigger, &prefix, WAITING_MAX)).await?,
            notes,
            repository,
        })
    }

    /// The error is for the operator.
    pub fn connection(&self, stored: &StoredRepository) -> Result<Connection, String> {
        let Repository { url, forge, .. } = &stored.repository;
        let access = stored.credentials(self.service.secrets.key())?.access;
        Connection::new(Address::parse(url)?, *forge, access, Expected::of(&stored.repository), &self.forge_budgets)
    }
}
