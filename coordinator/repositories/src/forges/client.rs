//! Requests to a Git host, and what their failures mean.

use std::sync::Arc;
use std::time::Duration;

use longshore_protocol::http;
use longshore_protocol::secret::SecretValue;
use parking_lot::Mutex;
use reqwest::header::{ETAG, HeaderMap, IF_NONE_MATCH, LOCATION};
use reqwest::{Method, RequestBuilder, StatusCode, Url};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::budget::{Budget, Purpose};
use super::dialect::Dialect;
use super::error::ForgeError;
use super::quota::{Quota, demanded_wait};
use super::responses::{Kept, Responses};
use super::text::cut;

/// The redirect limit. A repository whose owner and name have both changed needs two redirects.
const REDIRECTS_MAX: usize = 3;

/// What GitHub's secondary rate limit charges for a request that changes something. Any other costs one point.
const WRITE_POINTS: u32 = 5;

/// The maximum number of pages that are read from a list. A page has 100 entries on GitHub. On Gitea the size is
/// configurable, and usually 50.
const PAGES_MAX: u32 = 100;

/// The request timeout. GitHub itself gives up after 10 s.
const ANSWER_MAX: Duration = Duration::from_secs(30);

/// The size limit for a response. A page of 100 pull requests takes 3 MB.
const ANSWER_BYTES_MAX: usize = 32 << 20;

/// A response that can be cached, and reused when the Git host responds with 304 Not Modified.
pub(super) trait Reusable: DeserializeOwned + Clone + Send + Sync + 'static {}

impl<T: DeserializeOwned + Clone + Send + Sync + 'static> Reusable for T {}

pub(super) struct Client {
    pub(super) http: reqwest::Client,
    pub(super) dialect: &'static Dialect,
    pub(super) budget: Arc<Budget>,
    api: String,
    kept: Mutex<Responses>,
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
        self.call_for(Purpose::Work, method, path, token, body).await
    }

    /// Like [`call`](Self::call), for a request with another purpose.
    pub(super) async fn call_for<T: DeserializeOwned>(
        &self,
        purpose: Purpose,
        method: Method,
        path: &str,
        token: &SecretValue,
        body: Option<Value>,
    ) -> Result<T, ForgeError> {
        let request = body.iter().fold(self.request(method, path, token), RequestBuilder::json);
        self.exchange(purpose, request).await?.parse()
    }

    /// Sends a conditional GET request. If the cached response is still valid, the request does not count against
    /// GitHub's hourly limit. Follows redirects within the API, so the caller must check which repository responded.
    pub(super) async fn get_conditionally<T: Reusable>(
        &self,
        purpose: Purpose,
        path: &str,
        token: &SecretValue,
    ) -> Result<T, ForgeError> {
        let mut path = path.to_owned();
        for _ in 0..=REDIRECTS_MAX {
            let kept = self.kept.lock().get(&path);
            let mut request = self.request(Method::GET, &path, token);
            if let Some(kept) = &kept {
                request = request.header(IF_NONE_MATCH, &kept.etag);
            }
            let response = self.exchange(purpose, request).await?;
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
            let value: T = response.parse()?;
            if let Some(etag) = response.headers.get(ETAG) {
                self.kept.lock().insert(path, Arc::new(Kept { etag: etag.clone(), value: Box::new(value.clone()) }));
            }
            return Ok(value);
        }
        Err(ForgeError::NotFound)
    }

    /// Reads all pages of a list, by conditional requests. `path` ends with `?` or `&`.
    pub(super) async fn pages<P: Reusable + Into<Vec<T>>, T>(
        &self,
        purpose: Purpose,
        path: &str,
        token: &SecretValue,
    ) -> Result<Vec<T>, ForgeError> {
        let first = format!("{path}{}=100", self.dialect.page_size_parameter);
        let mut full_page = self.dialect.full_page_min;
        let mut all = Vec::new();
        for page in 1..=PAGES_MAX {
            let entries: Vec<T> =
                self.get_conditionally::<P>(purpose, &format!("{first}&page={page}"), token).await?.into();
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
        self.exchange(Purpose::Work, request).await?.parse()
    }

    fn request(&self, method: Method, path: &str, token: &SecretValue) -> RequestBuilder {
        let request = self.http.request(method, format!("{}{path}", self.api)).bearer_auth(&token.0);
        self.dialect.headers.iter().fold(request, |request, (name, value)| request.header(*name, *value))
    }

    async fn exchange(&self, purpose: Purpose, request: RequestBuilder) -> Result<Response, ForgeError> {
        let unavailable = |error: reqwest::Error| ForgeError::Unavailable(http::first_cause(&error.without_url()));
        let request = request.build().map_err(unavailable)?;
        let points = if request.method().is_safe() { 1 } else { WRITE_POINTS };
        let _permit = self.budget.spend(purpose, points, self.dialect.points_per_minute).await?;
        let mut answer = self.http.execute(request).await.map_err(unavailable)?;
        let mut body = Vec::new();
        while let Some(piece) = answer.chunk().await.map_err(unavailable)? {
            body.extend_from_slice(&piece);
            if body.len() > ANSWER_BYTES_MAX {
                return Err(ForgeError::Unreadable(format!("it has more than {ANSWER_BYTES_MAX} bytes")));
            }
        }
        let response = Response { status: answer.status(), headers: answer.headers().clone(), body };
        if response.is_rate_limit() {
            return Err(ForgeError::Limited(self.budget.refused(purpose, demanded_wait(&response.headers))));
        }
        self.budget.accepted(purpose, Quota::read(&response.headers), response.status != StatusCode::NOT_MODIFIED);
        Ok(response)
    }

    /// Returns the path to which a response redirects. Returns `None` for a target outside the API's base URL, so that
    /// the token is never sent elsewhere.
    fn redirect_target(&self, response: &Response) -> Option<String> {
        let location = response.headers.get(LOCATION).filter(|_| response.status.is_redirection())?;
        let target = Url::parse(&self.api).ok()?.join(location.to_str().ok()?).ok()?;
        target.as_str().strip_prefix(&self.api).filter(|path| path.starts_with('/')).map(str::to_owned)
    }
}

impl Response {
    fn parse<T: DeserializeOwned>(&self) -> Result<T, ForgeError> {
        if self.status.is_success() {
            let json = if self.body.is_empty() { b"null" } else { &self.body[..] };
            return serde_json::from_slice(json).map_err(|error| ForgeError::Unreadable(error.to_string()));
        }
        let said = self.message();
        Err(match self.status.as_u16() {
            // Only its text tells this refusal from a missing permission.
            403 if said.contains("self-hosted runners are disabled") => ForgeError::RunnersForbidden,
            401 | 403 => ForgeError::Denied(said),
            // Treat a redirect as "not found", because it means that the repository no longer has this name.
            300..=399 | 404 => ForgeError::NotFound,
            400 | 405 | 410 | 422 => ForgeError::Rejected(said),
            408 | 502..=504 => ForgeError::Unavailable(said),
            _ => ForgeError::Failed(said),
        })
    }

    fn is_rate_limit(&self) -> bool {
        match self.status.as_u16() {
            403 => demanded_wait(&self.headers).is_some() || self.message().contains("rate limit"),
            status => status == 429,
        }
    }

    /// The status and the Git host's explanation.
    fn message(&self) -> String {
        let json: Value = serde_json::from_slice(&self.body).unwrap_or_default();
        let message = json["message"].as_str().or(json["error_description"].as_str());
        let message = message.or(self.status.canonical_reason()).unwrap_or_default();
        // GitHub sometimes says only "Forbidden", and gives the reason here.
        let reason = json["errors"].as_str().map_or_default(|reason| format!(": {}", cut(reason, 200)));
        format!("{} {}{reason}", self.status.as_u16(), cut(message, 200))
    }
}
