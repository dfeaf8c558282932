//! Who asks for an operation, and what they may see and do.

use std::collections::BTreeSet;
use std::net::IpAddr;

use longshore_core::view::RunSummary;
use longshore_documents::accounts::stored::token_holder;
use longshore_documents::accounts::{Holder, StoredToken};
use longshore_protocol::process::wall_ms;
use longshore_wire::repositories::{Repository, labels, tenant_of_repository};
use longshore_wire::tokens::{Grant, Scope};

use crate::error::ServiceError;
use crate::service::Service;

/// Who sends a request.
#[derive(Clone, Debug)]
pub struct Caller {
    pub grant: Grant,
    /// As in [`Holder`].
    name: String,
    stored: Option<String>,
    pub known_by: KnownBy,
    /// The only tenant whose runs the request is about; `None` for all.
    only: Option<String>,
    /// Of a [visitor](longshore_http::visitors): the repositories whose runs they see. They see nothing of any tenant.
    pub repositories: Option<BTreeSet<String>>,
}

/// How a caller is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KnownBy {
    /// No tokens are set: everybody who reaches the API may use all of it.
    Nothing,
    Token,
    Session,
    /// Not at all: they read a public repository.
    Stranger,
}

impl Caller {
    /// An admin's program sees other tenants only if it asks: `longshore cancel last` must not hit their runs.
    pub fn new(
        Holder { grant, name, stored }: Holder,
        known_by: KnownBy,
        asked: Option<String>,
    ) -> Result<Self, ServiceError> {
        let is_admin = grant.allows(Scope::Admin);
        let only = match asked.filter(|tenant| !tenant.is_empty()) {
            Some(other) if other != grant.tenant && !is_admin => return Err(ServiceError::Forbidden(Scope::Admin)),
            Some(tenant) => Some(tenant).filter(|tenant| tenant != "*" || !is_admin),
            None if is_admin && known_by != KnownBy::Token => None,
            None => Some(grant.tenant.clone()),
        };
        Ok(Self { grant, name, stored, known_by, only, repositories: None })
    }

    /// The coordinator itself, when it goes on with what a tenant has asked for. The audit log has that already.
    pub fn acting_for(tenant: &str) -> Self {
        let grant = Grant::new(tenant, [Scope::Sandbox]);
        let only = Some(tenant.to_owned());
        Self { grant, name: String::new(), stored: None, known_by: KnownBy::Nothing, only, repositories: None }
    }

    pub fn visitor(name: String, known_by: KnownBy, scopes: &[Scope], repositories: BTreeSet<String>) -> Self {
        let grant = Grant::new("", scopes.iter().copied());
        Self { grant, name, stored: None, known_by, only: None, repositories: Some(repositories) }
    }

    /// For people.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// `None` if nobody is asked for a token.
    pub fn holder(&self) -> Option<Holder> {
        let grant = self.grant.clone();
        let name = self.name.clone();
        let stored = self.stored.clone();
        (self.known_by != KnownBy::Nothing).then_some(Holder { grant, name, stored })
    }

    pub fn only(&self) -> Option<&str> {
        self.only.as_deref()
    }

    pub fn sees(&self, tenant: &str) -> bool {
        // The pull requests to a tenant's repository are the tenant's to see.
        let is_own = |only| only == tenant || Some(only) == tenant_of_repository(tenant);
        self.repositories.is_none() && self.only().is_none_or(is_own)
    }

    pub(crate) fn sees_run(&self, run: &RunSummary) -> bool {
        match &self.repositories {
            Some(ids) => labels::repository_of(run).is_some_and(|id| ids.contains(&id)),
            None => self.sees(&run.tenant),
        }
    }

    pub fn sees_repository(&self, repository: &Repository) -> bool {
        self.repositories.as_ref().map_or_else(|| self.sees(&repository.tenant), |ids| ids.contains(&repository.id))
    }

    /// The tenant for which it submits and keeps secrets. Ignoring that it asked for another would change the wrong one's.
    pub fn own_tenant(&self) -> Result<String, ServiceError> {
        if self.sees(&self.grant.tenant) {
            return Ok(self.grant.tenant.clone());
        }
        Err(ServiceError::BadRequest(
            "this route acts for the token's own tenant; use a token of the other one".to_owned(),
        ))
    }

    pub fn require(&self, scope: Scope) -> Result<(), ServiceError> {
        if self.grant.allows(scope) { Ok(()) } else { Err(ServiceError::Forbidden(scope)) }
    }
}

impl Service {
    /// Who has a token. Stored ones cannot be guessed, so they work also for an address that has tried too many.
    pub async fn holder_of(&self, token: &str, from: Option<IpAddr>) -> Result<Holder, ServiceError> {
        let now = wall_ms();
        let hash = blake3::hash(token.as_bytes());
        if let Some(info) = StoredToken::find(&*self.store, token).await? {
            return token_holder(info, now).ok_or(ServiceError::Expired);
        }
        if from.is_some_and(|from| self.guesses.are_used_up(from, now)) {
            return Err(ServiceError::TooManyGuesses);
        }
        self.tokens.find(|known| *known == hash).ok_or_else(|| {
            if let Some(from) = from {
                self.guesses.count(from, &hash, now);
            }
            ServiceError::Unauthorized
        })
    }
}
