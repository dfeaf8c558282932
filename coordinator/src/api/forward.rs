//! A standby forwards to the leader what only the leader can serve. So clients may use the address of any coordinator.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{Request, State};
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE};
use axum::http::request::Parts;
use axum::http::{HeaderName, Method};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::error::ApiError;
use super::state::ApiState;
use super::types::{BODY_BYTES_MAX, answer_timeout};

/// Marks a forwarded request, which is not forwarded again: two standbys that take each other for the leader would send
/// it back and forth.
const FORWARDED: HeaderName = HeaderName::from_static("x-longshore-passed-on");

/// The headers that are forwarded: who sends the request, and what the body is.
const KEPT: [HeaderName; 2] = [AUTHORIZATION, CONTENT_TYPE];

/// On a working network, a leader accepts a connection at once.
const CONNECT_MAX: Duration = Duration::from_secs(2);

/// A leader that is silent for so long no longer leads (P21). It may itself wait 5 s until it leads.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// Sends requests to the leader.
#[derive(Clone, Debug)]
pub(crate) struct Forwarder {
    client: reqwest::Client,
    /// Our own URL: the store may still name this process as the leader.
    own: String,
}

impl Forwarder {
    /// For a coordinator whose URL is `own`.
    pub(crate) fn new(own: String) -> Self {
        // Requests stay within a site and go where the store says: no proxy, no redirects.
        let client = longshore_protocol::http::plain().no_proxy().redirect(reqwest::redirect::Policy::none());
        let client = client.connect_timeout(CONNECT_MAX).build().expect("no TLS to set up");
        Self { client, own }
    }

    /// Whether the URL is our own.
    pub(super) fn is_own(&self, leader: &str) -> bool {
        self.own == leader
    }

    async fn send(&self, leader: &str, parts: &Parts, body: Bytes) -> Result<reqwest::Response, SendError> {
        let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
        let mut request = self.client.request(parts.method.clone(), format!("{}{path}", leader.trim_end_matches('/')));
        for name in KEPT {
            if let Some(value) = parts.headers.get(&name) {
                request = request.header(name, value);
            }
        }
        let sent = request.header(FORWARDED, "1").body(body).send();
        match tokio::time::timeout(answer_timeout(path, ANSWER_MAX), sent).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(error)) if error.is_connect() => Err(SendError::NoConnection(error)),
            Ok(Err(error)) => Err(SendError::NoAnswer(error.to_string())),
            Err(_) => Err(SendError::NoAnswer("no answer in time".to_owned())),
        }
    }
}

enum SendError {
    /// The leader is gone. It did not execute the request.
    NoConnection(reqwest::Error),
    /// The leader may have executed the request.
    NoAnswer(String),
}

/// Runs after authentication, so that no body is read without a valid token. The leader checks the token again.
pub(super) async fn forward(State(state): State<Arc<ApiState>>, request: Request, next: Next) -> Response {
    let needs_leader = match request.uri().path() {
        "/v1/workers" | "/v1/snapshots" => true,
        "/v1/blobs/layers" => false,
        path if path.starts_with("/v1/secrets/") => true,
        _ => request.method() == Method::POST,
    };
    if !needs_leader || request.headers().contains_key(FORWARDED) {
        return next.run(request).await;
    }
    let Some((forwarder, leader)) = state.other_leader().await else { return next.run(request).await };
    let (parts, body) = request.into_parts();
    let Ok(body) = to_bytes(body, BODY_BYTES_MAX).await else {
        return ApiError::TooLarge(format!("a request has at most {BODY_BYTES_MAX} bytes")).into_response();
    };
    let sent = tokio::select! {
        biased;
        sent = forwarder.send(&leader, &parts, body.clone()) => sent,
        () = until_replaced(&state, &leader) => Err(SendError::NoAnswer("it no longer leads".to_owned())),
    };
    match sent {
        Ok(answer) => relay(answer),
        // This process may lead next, so the request waits for that.
        Err(SendError::NoConnection(error)) => {
            tracing::warn!(leader, %error, "cannot connect to the leader");
            next.run(Request::from_parts(parts, Body::from(body))).await
        }
        // For operators: perhaps a wrong `--advertise`, or a firewall between coordinators.
        Err(SendError::NoAnswer(reason)) => {
            tracing::warn!(leader, reason, "cannot forward a request to the leader");
            ApiError::NotLeading.into_response()
        }
    }
}

/// Returns when `leader` no longer leads. A cleanup may take long, but a frozen leader would never answer.
async fn until_replaced(state: &ApiState, leader: &str) {
    loop {
        tokio::time::sleep(ANSWER_MAX).await;
        if state.other_leader().await.is_none_or(|(_, current)| current != leader) {
            return;
        }
    }
}

fn relay(answer: reqwest::Response) -> Response {
    let mut response = Response::builder().status(answer.status());
    if let Some(kind) = answer.headers().get(CONTENT_TYPE) {
        response = response.header(CONTENT_TYPE, kind);
    }
    response.body(Body::from_stream(answer.bytes_stream())).expect("status and header come from a response")
}
