//! Requests to a forge, and what their failures mean.

use std::time::Duration;

use longshore_protocol::http;
use longshore_protocol::process::wall_ms;
use longshore_protocol::secret::SecretValue;
use parking_lot::Mutex;
use reqwest::header::{ACCEPT, HeaderMap};
use reqwest::{Method, RequestBuilder, StatusCode, Url};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::Instant;

use super::cut;
use crate::repositories::ForgeKind;

/// The only forge whose API has a host of its own.
pub(super) const GITHUB: &str = "https://github.com";

/// GitHub itself gives up after 10 s.
const ANSWER_MAX: Duration = Duration::from_secs(30);

/// A page of 100 pull requests has 3 MB.
const ANSWER_BYTES_MAX: usize = 32 << 20;

/// What GitHub asks for when it names no time, and the length of its windows.
const LIMITED_DEFAULT: Duration = Duration::from_mins(1);
const LIMITED_MAX: Duration = Duration::from_hours(1);

/// Why a forge did not do what we asked.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ForgeError {
    #[error("the forge does not answer: {0}")]
    Unavailable(String),
    #[error("the forge has failed: {0}")]
    Failed(String),
    #[error("the forge's rate limit is used up")]
    Limited(Duration),
    #[error("the forge refuses the token ({0}); it may be revoked, or lack a right")]
    Denied(String),
    #[error("the forge has no such repository, or hides it from the token")]
    NotFound,
    #[error("the forge refuses the request: {0}")]
    Rejected(String),
    #[error("the forge's answer cannot be read: {0}")]
    Unreadable(String),
}

pub(super) struct Client {
    pub(super) http: reqwest::Client,
    pub(super) kind: ForgeKind,
    api: String,
    /// Until then nothing is sent: GitHub bans those who go on.
    limited_until: Mutex<Instant>,
}

impl Client {
    /// `root` is the forge's address for browsers.
    pub(super) fn new(root: &str, kind: ForgeKind) -> Result<Self, String> {
        let api = match kind {
            ForgeKind::Github if root == GITHUB => "https://api.github.com".to_owned(),
            ForgeKind::Github => format!("{root}/api/v3"),
            ForgeKind::Gitea | ForgeKind::Git => format!("{root}/api/v1"),
        };
        let url = Url::parse(root).map_err(|error| error.to_string())?;
        let http = http::outgoing(&url, ANSWER_MAX).map_err(|error| http::first_cause(&error))?;
        Ok(Self { http, kind, api, limited_until: Mutex::new(Instant::now()) })
    }

    /// `path` is below the API's address. An empty answer is `null`.
    pub(super) async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        token: &SecretValue,
        body: Option<Value>,
    ) -> Result<T, ForgeError> {
        let mut request = self.http.request(method, format!("{}{path}", self.api)).bearer_auth(&token.0);
        if self.kind == ForgeKind::Github {
            request =
                request.header(ACCEPT, "application/vnd.github+json").header("x-github-api-version", "2022-11-28");
        }
        self.send(body.iter().fold(request, RequestBuilder::json)).await
    }

    pub(super) async fn send<T: DeserializeOwned>(&self, request: RequestBuilder) -> Result<T, ForgeError> {
        let wait = self.limited_until.lock().saturating_duration_since(Instant::now());
        if !wait.is_zero() {
            return Err(ForgeError::Limited(wait));
        }
        let unavailable = |error: reqwest::Error| ForgeError::Unavailable(http::first_cause(&error.without_url()));
        let (mut answer, mut body) = (request.send().await.map_err(unavailable)?, Vec::new());
        while let Some(piece) = answer.chunk().await.map_err(unavailable)? {
            body.extend_from_slice(&piece);
            if body.len() > ANSWER_BYTES_MAX {
                return Err(ForgeError::Unreadable(format!("it has more than {ANSWER_BYTES_MAX} bytes")));
            }
        }
        if answer.status().is_success() {
            let json = if body.is_empty() { b"null" } else { &body[..] };
            return serde_json::from_slice(json).map_err(|error| ForgeError::Unreadable(error.to_string()));
        }
        let error = failure(answer.status(), answer.headers(), &body);
        if let ForgeError::Limited(wait) = error {
            *self.limited_until.lock() = Instant::now() + wait;
        }
        Err(error)
    }
}

fn failure(status: StatusCode, headers: &HeaderMap, body: &[u8]) -> ForgeError {
    let json: Value = serde_json::from_slice(body).unwrap_or_default();
    let message = json["message"].as_str().or(json["error_description"].as_str()).or(status.canonical_reason());
    let said = format!("{} {}", status.as_u16(), cut(message.unwrap_or_default(), 200));
    let number = |name| headers.get(name)?.to_str().ok()?.parse::<u64>().ok();
    let reset = number("x-ratelimit-reset").filter(|_| number("x-ratelimit-remaining") == Some(0));
    let secs = number("retry-after").or(reset.map(|at| at.saturating_sub(wall_ms() / 1000)));
    let wait = secs.map_or(LIMITED_DEFAULT, |secs| Duration::from_secs(secs.max(1)).min(LIMITED_MAX));
    match status.as_u16() {
        403 if secs.is_some() || said.contains("rate limit") => ForgeError::Limited(wait),
        429 => ForgeError::Limited(wait),
        401 | 403 => ForgeError::Denied(said),
        // It was renamed.
        300..=399 | 404 => ForgeError::NotFound,
        400 | 405 | 410 | 422 => ForgeError::Rejected(said),
        408 | 502..=504 => ForgeError::Unavailable(said),
        _ => ForgeError::Failed(said),
    }
}
