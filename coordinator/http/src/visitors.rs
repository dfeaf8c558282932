//! Visitors are callers without a token: users who signed in through their Git host, and anonymous readers of a public
//! repository.
//!
//! A visitor's scopes are computed for each request, from the repository to which the path refers. On other routes a
//! visitor has no scopes.

use axum::http::request::Parts;
use longshore_documents::accounts::{Person, Right};
use longshore_service::caller::{Caller, KnownBy};
use longshore_service::{Service, ServiceError};
use longshore_wire::repositories::labels;
use longshore_wire::tokens::Scope;

use crate::error::ApiError;

/// The paths that a caller without a token may open even though they do not refer to a specific repository. These pages
/// show only the repositories that the caller may read.
const LISTS: [&str; 5] = ["/", "/repositories", "/v1/repositories", "/api", "/sign-out"];

pub(crate) async fn identify_visitor(
    service: &Service,
    person: Option<Person>,
    request: &Parts,
) -> Result<Caller, ApiError> {
    let path = request.uri.path();
    let id = repository_in(service, request.uri.path()).await?;
    let is_public = match &id {
        Some(id) => service.is_public(id).await?,
        None => false,
    };
    let Some(Person { login, rights, .. }) = person else {
        let id = id.filter(|_| is_public && request.method.is_safe()).ok_or(ServiceError::Unauthorized)?;
        return Ok(Caller::visitor(String::new(), KnownBy::Stranger, &[Scope::Read], [id].into()));
    };
    let right = id.as_ref().and_then(|id| rights.get(id).copied()).or(is_public.then_some(Right::Read));
    let (scopes, ids) = match id.zip(right) {
        Some((id, right)) => (right.scopes(), [id].into()),
        None if LISTS.contains(&path) && (request.method.is_safe() || !path.starts_with("/v1/")) => {
            (Right::Read.scopes(), rights.into_keys().collect())
        }
        // Respond with "not found", as for another tenant's resources, so as not to reveal whether the resource exists.
        None => return Err(ServiceError::NotFound("page").into()),
    };
    Ok(Caller::visitor(login, KnownBy::Session, scopes, ids))
}

/// Returns the id of the repository to which a URL path refers, either directly or through one of the repository's
/// runs.
async fn repository_in(service: &Service, path: &str) -> Result<Option<String>, ApiError> {
    let mut parts = path.strip_prefix("/v1").unwrap_or(path).split('/').skip(1);
    Ok(match (parts.next(), parts.next()) {
        (Some("repositories"), id) => id.map(str::to_owned),
        (Some("runs"), Some(run)) => match run.parse() {
            Ok(run) => service.store.summary(run).await?.and_then(|(run, _)| labels::repository_of(&run)),
            Err(_) => None,
        },
        _ => None,
    })
}
