//! The HTTP client with which a standby reaches the leader.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::http::HeaderName;
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE, COOKIE, ORIGIN};
use axum::http::request::Parts;
use longshore_protocol::pass::PASS_HEADER;
use longshore_service::Service;
use longshore_wire::transport::{EVENT_HEADER, IDEMPOTENCY_KEY, SIGNATURE_HEADER, answer_timeout};

use crate::origin::FETCH_SITE;
use crate::tls::{self, Certificate};

/// Marks a forwarded request, which is not forwarded again: two standbys that take each other for the leader would send
/// it back and forth.
pub const FORWARDED: HeaderName = HeaderName::from_static("x-longshore-passed-on");

/// The headers that are forwarded: who sends the request, and what the body is.
const FORWARDED_HEADERS: [HeaderName; 8] = [
    AUTHORIZATION,
    COOKIE,
    ORIGIN,
    CONTENT_TYPE,
    IDEMPOTENCY_KEY,
    HeaderName::from_static(PASS_HEADER),
    EVENT_HEADER,
    SIGNATURE_HEADER,
];

/// On a working network, a leader accepts a connection at once.
const CONNECT_MAX: Duration = Duration::from_secs(2);

/// A leader that is silent for so long no longer leads (P21). It may itself wait 5 s until it leads.
pub(crate) const ANSWER_MAX: Duration = Duration::from_secs(10);

/// Sends requests to the leader.
#[derive(Clone)]
pub struct Forwarder {
    pub client: reqwest::Client,
    pub service: Arc<Service>,
}

impl Forwarder {
    /// `certificate` is this coordinator's own, if it serves TLS.
    pub fn new(service: Arc<Service>, certificate: Option<Arc<Certificate>>) -> Self {
        // Requests stay within a site and go where the store says: no proxy, no redirects.
        let client = reqwest::ClientBuilder::new().tls_backend_preconfigured(tls::for_the_leader(certificate));
        let client = client.no_proxy().redirect(reqwest::redirect::Policy::none());
        let client = client.connect_timeout(CONNECT_MAX).build().expect("its TLS is set up already");
        Self { client, service }
    }

    pub async fn send(&self, leader: &str, parts: &Parts, body: Bytes) -> Result<reqwest::Response, SendError> {
        let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
        let mut request = self.client.request(parts.method.clone(), format!("{}{path}", leader.trim_end_matches('/')));
        for name in FORWARDED_HEADERS {
            if let Some(value) = parts.headers.get(&name) {
                request = request.header(name, value);
            }
        }
        // The standby has refused forged requests. The leader could not tell: it sees another `Host`.
        let sent = request.header(FETCH_SITE, "same-origin").header(FORWARDED, "1").body(body).send();
        match tokio::time::timeout(answer_timeout(path, ANSWER_MAX), sent).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(error)) if error.is_connect() => Err(SendError::NoConnection(error)),
            Ok(Err(error)) => Err(SendError::NoAnswer(error.to_string())),
            Err(_) => Err(SendError::NoAnswer("no answer in time".to_owned())),
        }
    }
}

pub enum SendError {
    /// The leader is gone. It did not execute the request.
    NoConnection(reqwest::Error),
    /// The leader may have executed the request.
    NoAnswer(String),
}
