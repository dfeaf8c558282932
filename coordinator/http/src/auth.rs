//! Authenticates requests by bearer token or session cookie, and checks their scopes.

use std::sync::Arc;

use axum::extract::{Query, Request, State};
use axum::http::HeaderMap;
use axum::http::header::{AUTHORIZATION, COOKIE, ORIGIN};
use axum::http::request::Parts;
use axum::middleware::Next;
use axum::response::Response;
use longshore_documents::accounts::{Holder, Session, SignedIn};
use longshore_protocol::DEFAULT_TENANT;
use longshore_protocol::pass::PASS_HEADER;
use longshore_protocol::process::wall_ms;
use longshore_service::caller::{Caller, KnownBy};
use longshore_service::{Service, ServiceError};
use longshore_wire::tokens::{Grant, Scope};
use serde::Deserialize;

use crate::error::ApiError;
use crate::origin::{Sender, names_this_machine, sender};
use crate::port::Peer;
use crate::visitors::identify_visitor;

/// The name of the cookie that holds a session's secret.
pub const SESSION_COOKIE: &str = "longshore_session";

/// The query parameter `tenant`, which every route accepts.
#[derive(Default, Deserialize)]
struct Tenant {
    tenant: Option<String>,
}

/// Identifies the caller. Rejects cross-site request forgery, and requests that need credentials but have no valid
/// ones.
pub async fn identify(service: &Service, request: &Parts) -> Result<Caller, ApiError> {
    let headers = &request.headers;
    let changes = !request.method.is_safe();
    let (holder, known_by) = if service.tokens.is_empty() {
        if !names_this_machine(headers) {
            return Err(ApiError::ForeignHost);
        }
        // Following a link from another site is allowed. Such a request has no `Origin` header.
        if sender(headers) == Sender::Foreign && (changes || headers.contains_key(ORIGIN)) {
            return Err(ApiError::ForeignOrigin);
        }
        (
            Holder { grant: Grant::new(DEFAULT_TENANT, [Scope::Admin]), name: String::new(), stored: None },
            KnownBy::Nothing,
        )
    } else if let Some(token) = bearer(headers) {
        (service.holder_of(token, Peer::address_of(&request.extensions)).await?, KnownBy::Token)
    } else if let Some(secret) = session_cookie(headers) {
        if changes && sender(headers) != Sender::Own {
            return Err(ApiError::ForeignOrigin);
        }
        match Session::find(&*service.store, &service.tokens, secret, wall_ms()).await? {
            Some(SignedIn::Token(holder)) => (holder, KnownBy::Session),
            Some(SignedIn::Person(person)) => return identify_visitor(service, Some(person), request).await,
            Some(SignedIn::Stale(_)) | None => return identify_visitor(service, None, request).await,
        }
    } else {
        return identify_visitor(service, None, request).await;
    };
    let asked = Query::<Tenant>::try_from_uri(&request.uri).map_or_default(|query| query.0);
    Ok(Caller::new(holder, known_by, asked.tenant)?)
}

/// Adds the [`Caller`] to a request, or refuses it.
pub async fn authenticate(
    State(service): State<Arc<Service>>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let (mut parts, body) = request.into_parts();
    let caller = identify(&service, &parts).await?;
    parts.extensions.insert(caller);
    Ok(next.run(Request::from_parts(parts, body)).await)
}

/// Refuses a caller who has none of a route's scopes.
pub async fn check_scopes(
    State(scopes): State<&'static [Scope]>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let caller: &Caller = request.extensions().get().ok_or(ServiceError::Unauthorized)?;
    if !scopes.iter().any(|scope| caller.grant.allows(*scope)) {
        return Err(ServiceError::Forbidden(scopes[0]).into());
    }
    Ok(next.run(request).await)
}

/// The request's bearer token. The scheme name is case-insensitive (RFC 9110, 11.1).
fn bearer(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token.trim())
}

/// The secret of the browser's session.
pub fn session_cookie(headers: &HeaderMap) -> Option<&str> {
    cookie(headers, SESSION_COOKIE)
}

/// The value of a cookie. Cookies that are not UTF-8 are skipped, since other servers on this host may have set them.
pub fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let cookies = headers.get_all(COOKIE).iter().flat_map(|value| value.as_bytes().split(|byte| *byte == b';'));
    let mut texts = cookies.filter_map(|cookie| str::from_utf8(cookie).ok());
    texts.find_map(|cookie| cookie.trim().strip_prefix(name)?.strip_prefix('='))
}

/// The pass (the identity credential) that a worker has sent with its request, or an empty text.
pub fn worker_pass(headers: &HeaderMap) -> &str {
    headers.get(PASS_HEADER).and_then(|text| text.to_str().ok()).unwrap_or_default()
}
