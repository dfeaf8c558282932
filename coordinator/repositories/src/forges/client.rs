//! Requests to a Git host, and what their failures mean.

use std::any::Any;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use longshore_protocol::http;
use longshore_protocol::process::wall_ms;
use longshore_protocol::secret::SecretValue;
use parking_lot::Mutex;
use reqwest::header::{ETAG, HeaderMap, HeaderValue, IF_NONE_MATCH, LOCATION};
use reqwest::{Method, RequestBuilder, StatusCode, Url};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::budget::Budget;
use super::dialect::Dialect;
use super::error::ForgeError;
use super::text::cut;

/// The redirect limit. A repository whose owner and name have both changed needs two redirects.
const REDIRECTS_MAX: usize = 3;

/// The number of responses that are cached for conditional requests. This is enough for all pages of one paginated
/// list, and for the jobs of hundreds of open runs.
const KEPT_MAX: usize = 1024;

/// What GitHub's secondary rate limit charges for a request that changes something. Any other costs one point.
const WRITE_POINTS: u32 = 5;

/// The maximum number of pages that are read from a list. A page has 100 entries on GitHub. On Gitea the size is
/// configurable, and usually 50.
const PAGES_MAX: u32 = 100;

/// The request timeout. GitHub itself gives up after 10 s.
const ANSWER_MAX: Duration = Duration::from_secs(30);

/// The size limit for a response. A page of 100 pull requests takes 3 MB.
const ANSWER_BYTES_MAX: usize = 32 << 20;

/// How long to pause when rate-limited. GitHub asks for a minute if the response gives no time, and its limits reset
/// after an hour at most.
const LIMITED_DEFAULT: Duration = Duration::from_mins(1);
const LIMITED_MAX: Duration = Duration::from_hours(1);

/// A response that can be cached, and reused when the Git host responds with 304 Not Modified.
pub(super) trait Reusable: DeserializeOwned + Clone + Send + Sync + 'static {}

impl<T: DeserializeOwned + Clone + Send + Sync + 'static> Reusable for T {}

pub(super) struct Client {
    pub(super) http: reqwest::Client,
    pub(super) dialect: &'static Dialect,
    pub(super) budget: Arc<Budget>,
    api: String,
    /// The cached responses by path. They are stored parsed, because we need only a small part of each.
    kept: Mutex<HashMap<String, Arc<Kept>>>,
}

struct Kept {
    etag: HeaderValue,
    value: Box<dyn Any + Send + Sync>,
}

struct Response {
    status: StatusCode,
    headers: HeaderMap,
    body: Vec<u8>,
}

impl Client {
    /// Creates a client for a Git host's API. `root` is the Git host's address for browsers.
    pub(super) fn new(root: &str, dialect: &'static Dialect, budget: Arc<Budget>) -> Result<Self, String> {
        let url = Url::parse(root).map_err(|error| error.to_string())?;
        let http = http::outgoing(&url, ANSWER_MAX).map_err(|error| http::first_cause(&error))?;
        Ok(Self { http, dialect, budget, api: (dialect.api_url)(root), kept: Mutex::default() })
    }

    /// Sends a request to `path`, relative to the API's URL. An empty response is parsed as `null`, and a redirect is
    /// [`ForgeError::NotFound`].
    pub(super) async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        token: &SecretValue,
        body: Option<Value>,
    ) -> Result<T, ForgeError> {
        self.send(body.iter().fold(self.request(method, path, token), RequestBuilder::json)).await
    }

    /// Sends a conditional GET request. If the cached response is still valid, the request does not count against
    /// GitHub's hourly limit. Follows redirects within the API, so the caller must check which repository responded.
    pub(super) async fn get_conditionally<T: Reusable>(
        &self,
        path: &str,
        token: &SecretValue,
    ) -> Result<T, ForgeError> {
        let mut path = path.to_owned();
        for _ in 0..=REDIRECTS_MAX {
            let kept = self.kept.lock().get(&path).cloned();
            let mut request = self.request(Method::GET, &path, token);
            if let Some(kept) = &kept {
                request = request.header(IF_NONE_MATCH, &kept.etag);
            }
            let response = self.exchange(request).await?;
            if response.status == StatusCode::NOT_MODIFIED {
                let value = kept.and_then(|kept| kept.value.downcast_ref::<T>().cloned());
                return value.ok_or_else(|| {
                    ForgeError::Unreadable("it is 304 Not Modified, but no earlier response is cached".to_owned())
                });
            }
            if let Some(target) = self.redirect_target(&response) {
                path = target;
                continue;
            }
            let value: T = self.parse(&response)?;
            if let Some(etag) = response.headers.get(ETAG) {
                let mut kept = self.kept.lock();
                if kept.len() >= KEPT_MAX {
                    kept.clear();
                }
                kept.insert(path, Arc::new(Kept { etag: etag.clone(), value: Box::new(value.clone()) }));
            }
            return Ok(value);
        }
        Err(ForgeError::NotFound)
    }

    /// Reads all pages of a list, by conditional requests. `path` ends with `?` or `&`.
    pub(super) async fn pages<P: Reusable + Into<Vec<T>>, T>(
        &self,
        path: &str,
        token: &SecretValue,
    ) -> Result<Vec<T>, ForgeError> {
        let first = format!("{path}{}=100", self.dialect.page_size_parameter);
        let mut full_page = self.dialect.full_page_min;
        let mut all = Vec::new();
        for page in 1..=PAGES_MAX {
            let entries: Vec<T> = self.get_conditionally::<P>(&format!("{first}&page={page}"), token).await?.into();
            let count = entries.len();
            all.extend(entries);
            if count < full_page {
                break;
            }
            full_page = count;
        }
        Ok(all)
    }

    pub(super) async fn send<T: DeserializeOwned>(&self, request: RequestBuilder) -> Result<T, ForgeError> {
        self.parse(&self.exchange(request).await?)
    }

    fn request(&self, method: Method, path: &str, token: &SecretValue) -> RequestBuilder {
        let request = self.http.request(method, format!("{}{path}", self.api)).bearer_auth(&token.0);
        self.dialect.headers.iter().fold(request, |request, (name, value)| request.header(*name, *value))
    }

    async fn exchange(&self, request: RequestBuilder) -> Result<Response, ForgeError> {
        let unavailable = |error: reqwest::Error| ForgeError::Unavailable(http::first_cause(&error.without_url()));
        let request = request.build().map_err(unavailable)?;
        let points = if request.method().is_safe() { 1 } else { WRITE_POINTS };
        let _permit = self.budget.spend(points, self.dialect.points_per_minute).await?;
        let mut answer = self.http.execute(request).await.map_err(unavailable)?;
        let mut body = Vec::new();
        while let Some(piece) = answer.chunk().await.map_err(unavailable)? {
            body.extend_from_slice(&piece);
            if body.len() > ANSWER_BYTES_MAX {
                return Err(ForgeError::Unreadable(format!("it has more than {ANSWER_BYTES_MAX} bytes")));
            }
        }
        Ok(Response { status: answer.status(), headers: answer.headers().clone(), body })
    }

    fn parse<T: DeserializeOwned>(&self, Response { status, headers, body }: &Response) -> Result<T, ForgeError> {
        if status.is_success() {
            let json = if body.is_empty() { b"null" } else { &body[..] };
            return serde_json::from_slice(json).map_err(|error| ForgeError::Unreadable(error.to_string()));
        }
        let error = failure(*status, headers, body);
        if let ForgeError::Limited(wait) = error {
            self.budget.pause(wait);
        }
        Err(error)
    }

    /// Returns the path to which a response redirects. Returns `None` for a target outside the API's base URL, so that
    /// the token is never sent elsewhere.
    fn redirect_target(&self, response: &Response) -> Option<String> {
        let location = response.headers.get(LOCATION).filter(|_| response.status.is_redirection())?;
        let target = Url::parse(&self.api).ok()?.join(location.to_str().ok()?).ok()?;
        target.as_str().strip_prefix(&self.api).filter(|path| path.starts_with('/')).map(str::to_owned)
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
        // Treat a redirect as "not found", because it means that the repository no longer has this name.
        300..=399 | 404 => ForgeError::NotFound,
        400 | 405 | 410 | 422 => ForgeError::Rejected(said),
        408 | 502..=504 => ForgeError::Unavailable(said),
        _ => ForgeError::Failed(said),
    }
}
