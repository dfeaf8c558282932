//! Who sends a request, by its bearer token or its session's cookie, and what they may do.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Query, Request, State};
use axum::http::HeaderMap;
use axum::http::header::{AUTHORIZATION, COOKIE, ORIGIN};
use axum::http::request::Parts;
use axum::middleware::Next;
use axum::response::Response;
use longshore_core::view::RunSummary;
use longshore_protocol::process::wall_ms;
use serde::Deserialize;

use super::error::ApiError;
use super::origin::{Sender, names_this_machine, sender};
use super::port::Peer;
use super::state::ApiState;
use crate::accounts::{DEFAULT_TENANT, Grant, Holder, Scope, Session, SignedIn, StoredToken};
use crate::repositories::{Repository, labels, tenant_of_repository};

pub(crate) const SESSION_COOKIE: &str = "longshore_session";

/// Who sends a request.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    pub(crate) grant: Grant,
    /// As in [`Holder`].
    name: String,
    stored: Option<String>,
    pub(crate) known_by: KnownBy,
    /// The only tenant whose runs the request is about; `None` for all.
    only: Option<String>,
    /// Of a [visitor](super::visitors): the repositories whose runs they see. They see nothing of any tenant.
    pub(crate) repositories: Option<BTreeSet<String>>,
}

/// How a caller is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KnownBy {
    /// No tokens are set: everybody who reaches the API may use all of it.
    Nothing,
    Token,
    Session,
    /// Not at all: they read a public repository.
    Stranger,
}

/// In the query of any request.
#[derive(Default, Deserialize)]
struct Tenant {
    tenant: Option<String>,
}

impl Caller {
    /// An admin's program sees other tenants only if it asks: `longshore cancel last` must not hit their runs.
    fn new(Holder { grant, name, stored }: Holder, known_by: KnownBy, asked: Option<String>) -> Result<Self, ApiError> {
        let is_admin = grant.allows(Scope::Admin);
        let only = match asked.filter(|tenant| !tenant.is_empty()) {
            Some(other) if other != grant.tenant && !is_admin => return Err(ApiError::Forbidden(Scope::Admin)),
            Some(tenant) => Some(tenant).filter(|tenant| tenant != "*" || !is_admin),
            None if is_admin && known_by != KnownBy::Token => None,
            None => Some(grant.tenant.clone()),
        };
        Ok(Self { grant, name, stored, known_by, only, repositories: None })
    }

    /// The coordinator itself, when it goes on with what a tenant has asked for. The audit log has that already.
    pub(crate) fn acting_for(tenant: &str) -> Self {
        let (grant, only) = (Grant::new(tenant, [Scope::Sandbox]), Some(tenant.to_owned()));
        Self { grant, name: String::new(), stored: None, known_by: KnownBy::Nothing, only, repositories: None }
    }

    pub(super) fn visitor(name: String, known_by: KnownBy, scopes: &[Scope], repositories: BTreeSet<String>) -> Self {
        let grant = Grant::new("", scopes.iter().copied());
        Self { grant, name, stored: None, known_by, only: None, repositories: Some(repositories) }
    }

    /// For people.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// `None` if nobody is asked for a token.
    pub(crate) fn holder(&self) -> Option<Holder> {
        let (grant, name, stored) = (self.grant.clone(), self.name.clone(), self.stored.clone());
        (self.known_by != KnownBy::Nothing).then_some(Holder { grant, name, stored })
    }

    pub(crate) fn only(&self) -> Option<&str> {
        self.only.as_deref()
    }

    pub(crate) fn sees(&self, tenant: &str) -> bool {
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

    pub(crate) fn sees_repository(&self, repository: &Repository) -> bool {
        self.repositories.as_ref().map_or_else(|| self.sees(&repository.tenant), |ids| ids.contains(&repository.id))
    }

    /// The tenant for which it submits and keeps secrets. Ignoring that it asked for another would change the wrong one's.
    pub(crate) fn own_tenant(&self) -> Result<String, ApiError> {
        if self.sees(&self.grant.tenant) {
            return Ok(self.grant.tenant.clone());
        }
        Err(ApiError::BadRequest("this route acts for the token's own tenant; use a token of the other one".to_owned()))
    }

    pub(crate) fn require(&self, scope: Scope) -> Result<(), ApiError> {
        if self.grant.allows(scope) { Ok(()) } else { Err(ApiError::Forbidden(scope)) }
    }
}

impl ApiState {
    /// Refuses a request without a valid token or session, and one that another page has forged.
    pub(crate) async fn caller(&self, request: &Parts) -> Result<Caller, ApiError> {
        let (headers, changes) = (&request.headers, !request.method.is_safe());
        let (holder, known_by) = if self.tokens.is_empty() {
            if !names_this_machine(headers) {
                return Err(ApiError::ForeignHost);
            }
            // A link from another page has no `Origin`.
            if sender(headers) == Sender::Foreign && (changes || headers.contains_key(ORIGIN)) {
                return Err(ApiError::ForeignOrigin);
            }
            (
                Holder { grant: Grant::new(DEFAULT_TENANT, [Scope::Admin]), name: String::new(), stored: None },
                KnownBy::Nothing,
            )
        } else if let Some(token) = bearer(headers) {
            (self.holder_of(token, Peer::address_of(&request.extensions)).await?, KnownBy::Token)
        } else if let Some(secret) = session_cookie(headers) {
            if changes && sender(headers) != Sender::Own {
                return Err(ApiError::ForeignOrigin);
            }
            match Session::find(&*self.store, &self.tokens, secret, wall_ms()).await? {
                Some(SignedIn::Token(holder)) => (holder, KnownBy::Session),
                Some(SignedIn::Person(person)) => return self.visitor(Some(person), request).await,
                Some(SignedIn::Stale(_)) | None => return self.visitor(None, request).await,
            }
        } else {
            return self.visitor(None, request).await;
        };
        let asked = Query::<Tenant>::try_from_uri(&request.uri).map(|query| query.0).unwrap_or_default();
        Caller::new(holder, known_by, asked.tenant)
    }

    /// Who has a token. Stored ones cannot be guessed, so they work also for an address that has tried too many.
    pub(crate) async fn holder_of(&self, token: &str, from: Option<IpAddr>) -> Result<Holder, ApiError> {
        let (now, hash) = (wall_ms(), blake3::hash(token.as_bytes()));
        if let Some(info) = StoredToken::find(&*self.store, token).await? {
            return info.holder(now).ok_or(ApiError::Expired);
        }
        if from.is_some_and(|from| self.guesses.are_used_up(from, now)) {
            return Err(ApiError::TooManyGuesses);
        }
        self.tokens.find(|known| *known == hash).ok_or_else(|| {
            if let Some(from) = from {
                self.guesses.count(from, &hash, now);
            }
            ApiError::Unauthorized
        })
    }
}

/// Adds the [`Caller`] to a request, or refuses it.
pub(super) async fn authenticate(
    State(state): State<Arc<ApiState>>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let (mut parts, body) = request.into_parts();
    let caller = state.caller(&parts).await?;
    parts.extensions.insert(caller);
    Ok(next.run(Request::from_parts(parts, body)).await)
}

/// Refuses a caller who has none of a route's scopes.
pub(super) async fn check_scopes(
    State(scopes): State<&'static [Scope]>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let caller: &Caller = request.extensions().get().ok_or(ApiError::Unauthorized)?;
    if !scopes.iter().any(|scope| caller.grant.allows(*scope)) {
        return Err(ApiError::Forbidden(scopes[0]));
    }
    Ok(next.run(request).await)
}

/// The scheme's name may have any case (RFC 9110, 11.1).
fn bearer(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token.trim())
}

/// The secret of the browser's session.
pub(crate) fn session_cookie(headers: &HeaderMap) -> Option<&str> {
    cookie(headers, SESSION_COOKIE)
}

/// Other servers of the host may have set cookies that are not even text.
pub(crate) fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let cookies = headers.get_all(COOKIE).iter().flat_map(|value| value.as_bytes().split(|byte| *byte == b';'));
    let mut texts = cookies.filter_map(|cookie| str::from_utf8(cookie).ok());
    texts.find_map(|cookie| cookie.trim().strip_prefix(name)?.strip_prefix('='))
}
