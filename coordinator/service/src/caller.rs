//! Who asks for an operation, and what they may see and do.

use std::collections::BTreeSet;
use std::net::IpAddr;

use longshore_core::view::RunSummary;
use longshore_documents::accounts::{Holder, StoredToken, token_holder};
use longshore_protocol::process::wall_ms;
use longshore_wire::repositories::{Repository, labels, tenant_of_repository};
use longshore_wire::tokens::{Grant, Scope};

use crate::error::ServiceError;
use crate::service::Service;

/// The identity and permissions behind a request.
#[derive(Clone, Debug)]
pub struct Caller {
    /// The caller's tenant and scopes.
    pub grant: Grant,
    /// The caller's display name.
    name: String,
    /// The id of the caller's token, if it is a stored token.
    stored: Option<String>,
    /// How the caller was authenticated.
    pub known_by: KnownBy,
    /// The tenant to whose runs the request is limited. `None` means that the request covers all tenants.
    only: Option<String>,
    /// Set only for visitors, who have no token: the ids of the repositories whose runs they may see. Visitors see no
    /// other data of any tenant.
    pub repositories: Option<BTreeSet<String>>,
}

/// How a caller was authenticated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KnownBy {
    /// No tokens are set: everybody who reaches the API may use all of it.
    Nothing,
    /// The request has a bearer token.
    Token,
    /// The request has the cookie of a browser session.
    Session,
    /// The caller is anonymous, and is reading a public repository.
    Stranger,
}

impl Caller {
    /// Creates the caller for an authenticated token. `asked` is the tenant that the request names, or `*` for all
    /// tenants. An admin's bearer token sees other tenants only if `asked` says so. This keeps `longshore cancel last`
    /// from cancelling another tenant's run by accident.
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

    /// Creates a caller that represents the coordinator itself, for continuing work that a tenant requested. Its
    /// commands are not written to the audit log, because the original request is already there.
    pub fn acting_for(tenant: &str) -> Self {
        let grant = Grant::new(tenant, [Scope::Sandbox]);
        let only = Some(tenant.to_owned());
        Self { grant, name: String::new(), stored: None, known_by: KnownBy::Nothing, only, repositories: None }
    }

    /// A caller without a token, who has `scopes` in these repositories only.
    pub fn visitor(name: String, known_by: KnownBy, scopes: &[Scope], repositories: BTreeSet<String>) -> Self {
        let grant = Grant::new("", scopes.iter().copied());
        Self { grant, name, stored: None, known_by, only: None, repositories: Some(repositories) }
    }

    /// Whether the caller submits runs without being an admin. Such a caller is not trusted as a worker, although the
    /// tokens from `--tokens` have the `worker` scope too.
    pub fn is_tenant(&self) -> bool {
        self.grant.allows(Scope::Submit) && !self.grant.allows(Scope::Admin)
    }

    /// The name to show for the caller.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The identity to record for the caller, or `None` if no authentication was required.
    pub fn holder(&self) -> Option<Holder> {
        let grant = self.grant.clone();
        let name = self.name.clone();
        let stored = self.stored.clone();
        (self.known_by != KnownBy::Nothing).then_some(Holder { grant, name, stored })
    }

    /// The tenant to which the request is limited, or `None` if it covers all tenants.
    pub fn only(&self) -> Option<&str> {
        self.only.as_deref()
    }

    /// Whether the caller may see a tenant's data.
    pub fn sees(&self, tenant: &str) -> bool {
        // Pull requests from forks run as a separate tenant, which the repository's tenant may also see.
        let is_own = |only| only == tenant || Some(only) == tenant_of_repository(tenant);
        self.repositories.is_none() && self.only().is_none_or(is_own)
    }

    pub(crate) fn sees_run(&self, run: &RunSummary) -> bool {
        match &self.repositories {
            Some(ids) => labels::repository_of(run).is_some_and(|id| ids.contains(&id)),
            None => self.sees(&run.tenant),
        }
    }

    /// Whether the caller may see a repository.
    pub fn sees_repository(&self, repository: &Repository) -> bool {
        self.repositories.as_ref().map_or_else(|| self.sees(&repository.tenant), |ids| ids.contains(&repository.id))
    }

    /// The tenant for which the caller submits runs and keeps secrets. Fails if the request names another tenant,
    /// because the request would otherwise silently change a different tenant than it named.
    pub fn own_tenant(&self) -> Result<String, ServiceError> {
        if self.sees(&self.grant.tenant) {
            return Ok(self.grant.tenant.clone());
        }
        Err(ServiceError::BadRequest(
            "this route acts only for the token's own tenant; use a token of the other tenant".to_owned(),
        ))
    }

    /// Fails unless the caller has this scope.
    pub fn require(&self, scope: Scope) -> Result<(), ServiceError> {
        if self.grant.allows(scope) { Ok(()) } else { Err(ServiceError::Forbidden(scope)) }
    }
}

impl Service {
    /// Authenticates a token. An IP address that has sent too many wrong tokens is rate-limited. Tokens that the
    /// coordinator generated and stored are accepted even from such an address, because they cannot be guessed.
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
