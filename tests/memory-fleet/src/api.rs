//! Requests to the coordinator.

use longshore_core::view::{RunSummary, RunView};
use longshore_protocol::RunId;
use longshore_wire::runs::{RunList, SubmitRequest};
use reqwest::header::HeaderMap;
use reqwest::{Method, RequestBuilder, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::{ADMIN_TOKEN, Fleet, eventually, within};

/// A complete response.
#[derive(Clone)]
pub struct Answer {
    /// The response's status.
    pub status: StatusCode,
    /// The response's headers.
    pub headers: HeaderMap,
    /// The response's body.
    pub body: Vec<u8>,
}

impl Answer {
    /// Sends a request, and reads the whole response.
    pub async fn of(request: RequestBuilder) -> Self {
        let exchange = async {
            let response = request.send().await.expect("the server answers");
            let status = response.status();
            let headers = response.headers().clone();
            Self { status, headers, body: response.bytes().await.expect("the body is complete").into() }
        };
        within("a request is answered", exchange).await
    }

    /// Asserts that the request has succeeded.
    #[track_caller]
    #[expect(clippy::return_self_not_must_use, reason = "the assertion is useful by itself")]
    pub fn ok(self) -> Self {
        assert!(self.status.is_success(), "{self:?}");
        self
    }

    /// Asserts that the request has failed with this status, and that the response contains these words.
    #[track_caller]
    pub fn assert_error(&self, status: u16, words: &str) {
        assert!(self.status == status && self.text().contains(words), "expected {status} with {words:?}, got {self:?}");
    }

    /// The body as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// The body as JSON. An empty body is `null`.
    #[track_caller]
    pub fn json(&self) -> Value {
        if self.body.is_empty() { Value::Null } else { self.parse() }
    }

    /// The JSON body as a type of the API.
    #[track_caller]
    pub fn parse<T: DeserializeOwned>(&self) -> T {
        match serde_json::from_slice(&self.body) {
            Ok(value) => value,
            Err(error) => panic!("{error}: {self:?}"),
        }
    }

    /// A header's value.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }
}

impl std::fmt::Debug for Answer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.status, self.text())
    }
}

impl Fleet {
    /// Builds a request without a token. Send it with [`Answer::of`].
    pub fn anonymous(&self, method: Method, path: &str) -> RequestBuilder {
        self.http.request(method, self.url(path))
    }

    /// Builds a request with the admin token. Send it with [`Answer::of`].
    pub fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.anonymous(method, path).bearer_auth(ADMIN_TOKEN)
    }

    /// Sends `GET` with the admin token.
    pub async fn get(&self, path: &str) -> Answer {
        Answer::of(self.request(Method::GET, path)).await
    }

    /// Sends `POST` with the admin token.
    pub async fn post(&self, path: &str, body: &Value) -> Answer {
        Answer::of(self.request(Method::POST, path).json(body)).await
    }

    /// Sends `PUT` with the admin token.
    pub async fn put(&self, path: &str, body: &Value) -> Answer {
        Answer::of(self.request(Method::PUT, path).json(body)).await
    }

    /// Sends `DELETE` with the admin token.
    pub async fn delete(&self, path: &str) -> Answer {
        Answer::of(self.request(Method::DELETE, path)).await
    }

    /// Submits a pipeline file that has no sources.
    pub async fn submit(&self, yaml: &str) -> RunId {
        let run = RunId::new();
        let pipeline = longshore_pipeline::parse("test.yaml", yaml).unwrap_or_else(|errors| panic!("{errors}"));
        let request = SubmitRequest { run: Some(run), pipeline };
        Answer::of(self.request(Method::POST, request.path()).json(&request)).await.ok();
        run
    }

    /// A run of any tenant, as it is now.
    pub async fn run(&self, run: RunId) -> RunView {
        self.get(&format!("/v1/runs/{run}?tenant=*")).await.ok().parse()
    }

    /// Waits until a run has settled.
    pub async fn settled(&self, run: RunId) -> RunView {
        let settled = async || Some(self.run(run).await).filter(|view| view.summary.outcome.is_some());
        eventually(&format!("run {run} has settled"), settled).await
    }

    /// The runs of all tenants, newest first. `query` holds filters of `GET /v1/runs`, such as `sandboxes=true`.
    pub async fn runs(&self, query: &str) -> Vec<RunSummary> {
        let list: RunList = self.get(&format!("/v1/runs?tenant=*&limit=1000&{query}")).await.ok().parse();
        assert!(list.next.is_none(), "the fleet has more runs than one page holds");
        list.runs
    }

    /// Waits until a run has settled and its logs are complete, which can be later.
    pub(crate) async fn with_closed_logs(&self, run: RunId) -> RunView {
        self.settled(run).await;
        let is_closed = |view: &RunView| view.steps.iter().flat_map(|step| &step.attempts).all(|it| it.log_closed);
        eventually("the logs of a settled run are closed", async || Some(self.run(run).await).filter(is_closed)).await
    }

    /// Waits for a run's end, and returns the whole log of a step's last attempt.
    pub async fn log(&self, run: RunId, step: &str) -> String {
        self.with_closed_logs(run).await;
        self.request_log(run, &[("step", step)]).await.text()
    }

    pub(crate) async fn request_log(&self, run: RunId, query: &[(&str, &str)]) -> Answer {
        let request = self.request(Method::GET, &format!("/v1/runs/{run}/logs?tenant=*"));
        Answer::of(request.query(query).header("accept", "text/plain")).await.ok()
    }
}
