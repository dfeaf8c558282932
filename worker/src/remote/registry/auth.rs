//! Answers a registry's authentication challenge. Basic authentication sends the password itself. Bearer authentication
//! first exchanges the password for a token at the registry's token service.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use longshore_engine::layers::Login;
use reqwest::header::{CONTENT_TYPE, HeaderValue};
use reqwest::{Client, Url};
use serde_json::Value;

use super::errors;
use crate::remote::{Content, RemoteError, collect, http};

/// Builds the `Authorization` header for a `WWW-Authenticate` challenge, or returns `None` if there is nothing to
/// answer with. `scope` overrides the challenge's scope.
pub(super) async fn answer(
    client: &Client,
    registry: &Url,
    challenge: &str,
    scope: Option<&str>,
    login: Option<&Login>,
) -> Result<Option<HeaderValue>, RemoteError> {
    let (scheme, rest) = challenge.split_once(' ').unwrap_or((challenge, ""));
    let text = match (scheme.to_ascii_lowercase().as_str(), login) {
        ("bearer", _) => {
            let mut asked = parameters(rest);
            asked.extend(scope.map(|scope| ("scope".to_owned(), scope)));
            format!("Bearer {}", token(client, registry, &asked, login).await?)
        }
        ("basic", Some(Login::Password(user, password))) => {
            format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))
        }
        _ => return Ok(None),
    };
    let mut value = HeaderValue::try_from(text).map_err(|_| refused("gives an unusable token"))?;
    value.set_sensitive(true);
    Ok(Some(value))
}

async fn token(
    client: &Client,
    registry: &Url,
    challenge: &BTreeMap<String, &str>,
    login: Option<&Login>,
) -> Result<String, RemoteError> {
    let realm = challenge.get("realm").and_then(|realm| Url::parse(realm).ok());
    let realm = realm.ok_or_else(|| refused("has no address"))?;
    if realm.scheme() != "https" && registry.scheme() == "https" {
        return Err(refused("does not use https"));
    }
    let mut url = realm.clone();
    for name in ["service", "scope"] {
        url.query_pairs_mut().extend_pairs(challenge.get(name).map(|value| (name, value)));
    }
    let (request, form) = match login {
        None => (client.get(url), None),
        Some(Login::Password(user, password)) => (client.get(url).basic_auth(user, Some(password)), None),
        Some(Login::Token(token)) => {
            let grant = [("grant_type", "refresh_token"), ("client_id", "longshore"), ("refresh_token", token)];
            url.query_pairs_mut().extend_pairs(grant);
            let form = Content::Memory(url.query().unwrap_or_default().to_owned().into());
            (client.post(realm).header(CONTENT_TYPE, "application/x-www-form-urlencoded"), Some(form))
        }
    };
    let answer = http::send(request, form.as_ref()).await?;
    let body = match errors::check(answer, login, None).await.map(http::body) {
        // Report a "not found" from the token service as a refusal, because it does not mean that the caller's blob is
        // missing.
        Err(RemoteError::Missing(reason)) => return Err(refused(&format!("at {reason}"))),
        body => collect(body?).await?,
    };
    let body: Value = serde_json::from_slice(&body).unwrap_or_default();
    let token = ["token", "access_token"].iter().find_map(|name| body[name].as_str().filter(|text| !text.is_empty()));
    token.map(str::to_owned).ok_or_else(|| refused("gives no token"))
}

/// Parses a challenge's parameters, such as `realm="https://…",scope="repository:a:pull,push"`.
fn parameters(mut text: &str) -> BTreeMap<String, &str> {
    let mut found = BTreeMap::new();
    while let Some((name, rest)) = text.split_once('=') {
        let (rest, end) = rest.strip_prefix('"').map_or((rest, ','), |quoted| (quoted, '"'));
        let (value, rest) = rest.split_once(end).unwrap_or((rest, ""));
        found.entry(name.trim_matches([' ', ',']).to_ascii_lowercase()).or_insert(value);
        text = rest;
    }
    found
}

fn refused(what: &str) -> RemoteError {
    RemoteError::Refused(format!("the registry's token service {what}"))
}
