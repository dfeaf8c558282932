//! Repositories: list and show them here; [`connect`] and remove them; start and approve their [`events`].

pub(super) mod connect;
pub(crate) mod events;
mod identity;
pub(super) mod types;

use std::sync::Arc;

use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::{Extension, Json};
use longshore_protocol::process::wall_ms;

use self::types::{RepositoryList, RepositoryView};
use super::auth::Caller;
use super::error::ApiError;
use super::state::ApiState;
use crate::accounts::Scope;
use crate::forges::{Connection, Expected};
use crate::git::Address;
use crate::repositories::{Note, Repository, StoredRepository, id_of, range};
use crate::store::documents::{DocumentRange, Kind};

/// As many as a page has room for.
const WAITING_MAX: u32 = 100;

pub(crate) type Id = Result<Path<String>, PathRejection>;

pub(super) async fn list(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
) -> Result<Json<RepositoryList>, ApiError> {
    Ok(Json(RepositoryList { repositories: state.repository_views(&caller).await? }))
}

pub(super) async fn show(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    id: Id,
) -> Result<Json<RepositoryView>, ApiError> {
    Ok(Json(state.view_of(&caller, state.repository(&caller, &id?.0).await?.repository).await?))
}

impl ApiState {
    /// One of another tenant does not exist for the caller.
    pub(crate) async fn repository(&self, caller: &Caller, id: &str) -> Result<StoredRepository, ApiError> {
        let stored: Option<StoredRepository> = self.store.read(Kind::Repository, id).await?;
        stored.filter(|stored| caller.sees_repository(&stored.repository)).ok_or(ApiError::NotFound("repository"))
    }

    /// The repository whose runs have this label, or else the one that has this name since it was renamed.
    pub(super) async fn repository_labelled(
        &self,
        caller: &Caller,
        label: &str,
    ) -> Result<Option<Repository>, ApiError> {
        if let Ok(stored) = self.repository(caller, &id_of(label)).await {
            return Ok(Some(stored.repository));
        }
        Ok(self.all_repositories().await?.into_iter().find(|it| it.is_called(label) && caller.sees_repository(it)))
    }

    /// Whoever their tenants are, by name.
    pub(crate) async fn all_repositories(&self) -> Result<Vec<Repository>, ApiError> {
        let all: Vec<StoredRepository> = self.store.read_all(DocumentRange::first(Kind::Repository, u32::MAX)).await?;
        let mut all: Vec<_> = all.into_iter().map(|stored| stored.repository).collect();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(all)
    }

    pub(crate) async fn repository_views(&self, caller: &Caller) -> Result<Vec<RepositoryView>, ApiError> {
        let mut views = Vec::new();
        for repository in self.all_repositories().await?.into_iter().filter(|it| caller.sees_repository(it)) {
            views.push(self.view_of(caller, repository).await?);
        }
        Ok(views)
    }

    pub(crate) async fn view_of(&self, caller: &Caller, repository: Repository) -> Result<RepositoryView, ApiError> {
        let (prefix, now) = (repository.prefix(), wall_ms());
        let mut notes: Vec<Note> = self.store.read_all(range(Kind::Note, &prefix, u32::MAX)).await?;
        // They quote git and the forge.
        notes.retain(|note| {
            note.is_current(now) && (caller.repositories.is_none() || caller.grant.allows(Scope::Submit))
        });
        Ok(RepositoryView {
            overview: self.store.read(Kind::Overview, &repository.id).await?.unwrap_or_default(),
            page: self.link(&format!("/repositories/{}", repository.id)),
            waiting: self.store.read_all(range(Kind::WaitingTrigger, &prefix, WAITING_MAX)).await?,
            notes,
            repository,
        })
    }

    /// The error is for the operator.
    pub(crate) fn connection(&self, stored: &StoredRepository) -> Result<Connection, String> {
        let Repository { url, forge, .. } = &stored.repository;
        let access = stored.credentials(self.secrets.key())?.access;
        Connection::new(Address::parse(url)?, *forge, access, Expected::of(&stored.repository), &self.forge_budgets)
    }
}
