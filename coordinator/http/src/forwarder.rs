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

/// The header that marks a forwarded request. Such a request is never forwarded again, or it could loop between two
/// standbys that each believe the other to be the leader.
pub const FORWARDED: HeaderName = HeaderName::from_static("x-longshore-passed-on");

/// The request headers that are forwarded to the leader. They identify the sender and describe the body.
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

/// The timeout for connecting to the leader. On a working network, a leader accepts a connection at once.
const CONNECT_MAX: Duration = Duration::from_secs(2);

/// The timeout for a forwarded request. A leader that is silent for this long has lost the leadership (P21). The
/// timeout includes 5 s for a receiving coordinator that is still waiting to become the leader.
pub(crate) const ANSWER_MAX: Duration = Duration::from_secs(10);

/// Sends requests to the leader.
#[derive(Clone)]
pub struct Forwarder {
    pub(crate) client: reqwest::Client,
    /// The local service, which knows the leader's address.
    pub service: Arc<Service>,
}

impl Forwarder {
    /// Creates the client. `certificate` is this coordinator's own certificate, if it serves TLS.
    pub fn new(service: Arc<Service>, certificate: Option<Arc<Certificate>>) -> Self {
        // Requests go directly to the leader's stored address on the local network, without proxies or redirects.
        let client = reqwest::ClientBuilder::new().tls_backend_preconfigured(tls::for_the_leader(certificate));
        let client = client.no_proxy().redirect(reqwest::redirect::Policy::none());
        let client = client.connect_timeout(CONNECT_MAX).build().expect("its TLS is set up already");
        Self { client, service }
    }

    pub(crate) async fn send(&self, leader: &str, parts: &Parts, body: Bytes) -> Result<reqwest::Response, SendError> {
        let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
        let mut request = self.client.request(parts.method.clone(), format!("{}{path}", leader.trim_end_matches('/')));
        for name in FORWARDED_HEADERS {
            if let Some(value) = parts.headers.get(&name) {
                request = request.header(name, value);
            }
        }
        // Mark the request as same-origin, because the standby has already rejected cross-site requests. The leader
        // cannot repeat that check, because it sees a different `Host`.
        let sent = request.header(FETCH_SITE, "same-origin").header(FORWARDED, "1").body(body).send();
        match tokio::time::timeout(answer_timeout(path, ANSWER_MAX), sent).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(error)) if error.is_connect() => Err(SendError::NoConnection(error)),
            Ok(Err(error)) => Err(SendError::NoAnswer(error.to_string())),
            Err(_) => Err(SendError::NoAnswer("no answer in time".to_owned())),
        }
    }
}

pub(crate) enum SendError {
    /// The leader is gone. It did not execute the request.
    NoConnection(reqwest::Error),
    /// The leader may have executed the request.
    NoAnswer(String),
}
