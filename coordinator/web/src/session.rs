//! Browser sessions: signing in with a token, and signing out.

use std::sync::Arc;

use axum::Form;
use axum::extract::rejection::{FormRejection, QueryRejection};
use axum::extract::{FromRequest as _, Query, Request, State};
use axum::http::header::{ORIGIN, SET_COOKIE};
use axum::http::request::Parts;
use axum::http::{Extensions, HeaderMap, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Redirect};
use longshore_documents::accounts::{SESSION_MS, Session, SignedIn};
use longshore_http::auth::{SESSION_COOKIE, identify, session_cookie};
use longshore_http::forward::AnswerHere;
use longshore_http::origin::{Sender, sender};
use longshore_http::port::Peer;
use longshore_http::{ApiError, body_limit};
use longshore_protocol::process::wall_ms;
use longshore_repositories::forges::SignInApps;
use longshore_service::caller::KnownBy;
use longshore_service::{Service, ServiceError};
use longshore_wire::tokens::Scope;
use serde::Deserialize;
use serde_json::json;

use crate::render::{Answer, encoded, page};

/// The maximum size of the sign-in form, which anyone can send without authentication. It is enough for a token and the
/// path to return to.
const SIGN_IN_BYTES_MAX: usize = 16 * 1024;

#[derive(Deserialize)]
pub(crate) struct SignIn {
    #[serde(default)]
    token: String,
    /// The page to return to after signing in.
    #[serde(default)]
    next: String,
}

/// Adds the caller to a request. Redirects to the sign-in form if there is no session.
pub(crate) async fn require(State(service): State<Arc<Service>>, request: Request, next: Next) -> Answer {
    let (mut parts, body) = request.into_parts();
    let caller = identify(&service, &parts).await;
    let is_unknown = caller.as_ref().map_or_else(
        |it| matches!(it, ApiError::Service(ServiceError::Unauthorized)),
        |it| it.known_by == KnownBy::Stranger,
    );
    if is_unknown {
        let asked = parts.uri.path_and_query().filter(|_| parts.method.is_safe()).map_or("/", |path| path.as_str());
        if let Some(forge) = forge_to_ask_again(&service, &parts).await? {
            return Ok(Redirect::to(&format!("/sign-in-with?forge={forge}&next={}", encoded(asked))).into_response());
        } else if caller.is_err() {
            return Ok(Redirect::to(&format!("/sign-in?next={}", encoded(asked))).into_response());
        }
    }
    let caller = caller?;
    caller.require(Scope::Read)?;
    parts.extensions.insert(caller);
    Ok(next.run(Request::from_parts(parts, body)).await)
}

/// If the user's cached permissions are outdated, returns the Git host to which the browser must be redirected to
/// refresh them. This applies only to page navigations, because form submissions and script requests cannot be
/// redirected there.
async fn forge_to_ask_again(service: &Service, request: &Parts) -> Result<Option<String>, ApiError> {
    let opens_page = crate::render::wants_page(&request.headers);
    let Some(secret) = session_cookie(&request.headers).filter(|_| opens_page && request.method.is_safe()) else {
        return Ok(None);
    };
    let found = Session::find(&*service.store, &service.tokens, secret, wall_ms()).await?;
    Ok(if let Some(SignedIn::Stale(forge)) = found { Some(forge) } else { None })
}

/// Prevents login CSRF: another site must not be able to sign its visitor in as somebody else.
pub(crate) async fn check_sign_in(State(service): State<Arc<Service>>, request: Request, next: Next) -> Answer {
    if sender(request.headers()) == Sender::Foreign {
        return Err(ApiError::ForeignOrigin.into());
    }
    let (mut parts, body) = request.into_parts();
    let body = body_limit::whole(body, SIGN_IN_BYTES_MAX).await?;
    // Check the token before forwarding to the leader. Otherwise the leader would attribute wrong tokens to this
    // standby's IP address, and rate-limit the standby.
    let form = Form::<SignIn>::from_request(Request::from_parts(parts.clone(), body.clone().into()), &()).await?;
    if service.holder_of(form.token.trim(), Peer::address_of(&parts.extensions)).await.is_err() {
        parts.extensions.insert(AnswerHere);
    }
    Ok(next.run(Request::from_parts(parts, body.into())).await)
}

pub(crate) async fn form(State(service): State<Arc<Service>>, query: Result<Query<SignIn>, QueryRejection>) -> Answer {
    if service.tokens.is_empty() {
        return Ok(Redirect::to("/").into_response());
    }
    show(&service, &query?.next, None).await
}

async fn show(service: &Service, next: &str, problem: Option<&str>) -> Answer {
    let apps = service.store.list::<SignInApps>("").await?;
    let forges: Vec<_> = apps.iter().map(|app| (&app.id, app.root.split("://").last())).collect();
    Ok(page("sign-in.html", None, &json!({ "next": next, "problem": problem, "forges": forges })))
}

pub(crate) async fn refuse(service: &Service, next: &str, problem: &str) -> Answer {
    Ok((StatusCode::FORBIDDEN, show(service, next, Some(problem)).await?).into_response())
}

pub(crate) async fn sign_in(
    State(service): State<Arc<Service>>,
    headers: HeaderMap,
    extensions: Extensions,
    form: Result<Form<SignIn>, FormRejection>,
) -> Answer {
    let Form(SignIn { token, next }) = form?;
    let problem = match service.holder_of(token.trim(), Peer::address_of(&extensions)).await {
        Ok(holder) if holder.grant.allows(Scope::Read) => {
            let (secret, changes) = Session::begin(holder, token.trim(), wall_ms());
            service.save(changes).await?;
            let cookie = cookie(SESSION_COOKIE, &secret, SESSION_MS / 1000, has_tls(&headers));
            return Ok(([(SET_COOKIE, cookie)], Redirect::to(own_path(&next))).into_response());
        }
        Ok(_) => "This token lacks the scope read.",
        Err(ServiceError::Unauthorized) => "This token is unknown, or it was revoked.",
        Err(ServiceError::Expired) => "This token has expired.",
        Err(error) => return Err(error.into()),
    };
    refuse(&service, &next, problem).await
}

pub(crate) async fn sign_out(State(service): State<Arc<Service>>, headers: HeaderMap) -> Answer {
    if let Some(secret) = session_cookie(&headers) {
        service.save(Session::end(secret)).await?;
    }
    Ok(([(SET_COOKIE, cookie(SESSION_COOKIE, "", 0, has_tls(&headers)))], Redirect::to("/sign-in")).into_response())
}

/// Builds the value of a `Set-Cookie` header. The cookie is `SameSite=Lax`, so that users stay signed in when they
/// follow a link from another site, such as a chat. It has no `Path`, so browsers scope it to the directory of the
/// sign-in form's URL, which includes any proxy prefix.
pub(crate) fn cookie(name: &str, secret: &str, secs: u64, has_tls: bool) -> String {
    let secure = if has_tls { "; Secure" } else { "" };
    format!("{name}={secret}; Max-Age={secs}; HttpOnly; SameSite=Lax{secure}")
}

/// Whether the browser uses HTTPS. Only the `Origin` header shows this, because a proxy might terminate TLS.
fn has_tls(headers: &HeaderMap) -> bool {
    headers.get(ORIGIN).is_some_and(|origin| origin.as_bytes().starts_with(b"https://"))
}

/// Returns `next` if it is a path on this server, and `/` otherwise. This prevents an open redirect to another host, as
/// with `//host` or `/\host`.
pub(crate) fn own_path(next: &str) -> &str {
    let is_plain = next.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\');
    if is_plain && next.starts_with('/') && !next.starts_with("//") { next } else { "/" }
}
