//! OAuth sign-in with a Git host: the redirect to the host, and the callback.

use std::sync::Arc;

use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::HeaderMap;
use axum::http::header::SET_COOKIE;
use axum::response::{AppendHeaders, IntoResponse, Redirect};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use longshore_documents::accounts::{SESSION_MS, Session};
use longshore_documents::random;
use longshore_http::ApiError;
use longshore_http::auth::{SESSION_COOKIE, cookie as read_cookie, session_cookie};
use longshore_protocol::process::wall_ms;
use longshore_repositories::forges::{SignInApp, SignInApps};
use longshore_service::{Service, ServiceError};
use serde::Deserialize;

use crate::render::Answer;
use crate::session::{cookie, own_path, refuse};

/// This cookie holds the OAuth `state`, so that a code is valid only in the browser that started the sign-in.
const STATE_COOKIE: &str = "longshore_sign_in";

/// The lifetime of the cookie, which leaves time to type a password and a second factor.
const STATE_SECS: u64 = 15 * 60;

#[derive(Deserialize)]
pub(crate) struct There {
    forge: String,
    #[serde(default)]
    next: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Back {
    code: String,
    state: String,
}

pub(crate) async fn there(State(service): State<Arc<Service>>, query: Result<Query<There>, QueryRejection>) -> Answer {
    let Query(There { forge, next }) = query?;
    let callback = service.link("/signed-in");
    let app = find(&service, &forge).await?;
    let mark = format!("{}.{}.{}", random::hex::<16>(), app.id, BASE64.encode(own_path(&next)));
    let cookie = cookie(STATE_COOKIE, &mark, STATE_SECS, callback.starts_with("https://"));
    Ok(([(SET_COOKIE, cookie)], Redirect::to(&app.authorize_url(&callback, &mark))).into_response())
}

pub(crate) async fn back(
    State(service): State<Arc<Service>>,
    headers: HeaderMap,
    query: Result<Query<Back>, QueryRejection>,
) -> Answer {
    let Query(Back { code, state: mark }) = query?;
    let callback = service.link("/signed-in");
    let own = read_cookie(&headers, STATE_COOKIE).filter(|own| *own == mark).unwrap_or_default();
    let [_, forge, next] = own.split('.').collect::<Vec<_>>()[..] else {
        return refuse(&service, "/", "This sign-in did not begin in this browser, or took too long.").await;
    };
    let next = BASE64.decode(next).ok().and_then(|bytes| String::from_utf8(bytes).ok()).unwrap_or_default();
    if code.is_empty() {
        return refuse(&service, &next, "The Git host did not let you sign in.").await;
    }
    let app = find(&service, forge).await?;
    let repositories = service.all_repositories().await?;
    let person = match app.person(&code, &callback, repositories, service.secrets_key()?).await {
        Ok(person) if person.rights.is_empty() => {
            return refuse(&service, &next, &format!("{} may read none of the repositories here.", person.login)).await;
        }
        Ok(person) => person,
        Err(error) => return refuse(&service, &next, &format!("You are not signed in: {error}.")).await,
    };
    let (secret, mut changes) = Session::begin_as(person, wall_ms());
    changes.extend(session_cookie(&headers).map_or_default(Session::end));
    service.save(changes).await?;
    let has_tls = callback.starts_with("https://");
    let cookies = [cookie(SESSION_COOKIE, &secret, SESSION_MS / 1000, has_tls), cookie(STATE_COOKIE, "", 0, has_tls)];
    Ok((AppendHeaders(cookies.map(|cookie| (SET_COOKIE, cookie))), Redirect::to(own_path(&next))).into_response())
}

async fn find(service: &Service, id: &str) -> Result<SignInApp, ApiError> {
    service.store.get::<SignInApps>(id).await?.ok_or(ServiceError::NotFound("Git host").into())
}
