//! Sends requests to the API: over HTTP, or to a service in this process.

use std::convert::Infallible;
use std::fmt::Display;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::stream::{BoxStream, StreamExt};
use http_body_util::BodyExt;
use longshore_protocol::http::{first_cause, is_loopback};
use longshore_protocol::secret::SecretValue;
use longshore_wire::transport::answer_timeout;
use reqwest::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use reqwest::{Body, Method, StatusCode, Upgraded, Url};
use serde::Serialize;
use tokio::fs::File;
use tokio_util::io::ReaderStream;
use tower::util::BoxCloneSyncService;
use tower::{Service, ServiceExt};

/// The time limit for connecting. On a working network, a TCP connection is established almost immediately.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The time limit for a response. A coordinator responds at once, or after it has saved a submitted run. If no
/// coordinator is the leader, it first waits up to 5 s for one.
const RESPONSE_TIMEOUT: Duration = Duration::from_mins(1);

/// The size limit for a response body. It is large enough for a run of 10,000 steps with all their attempts.
const RESPONSE_BYTES_MAX: usize = 256 * 1024 * 1024;

/// How much of an uploaded file is read at once. Each read is a round trip to another thread.
const UPLOAD_PIECE_BYTES: usize = 256 * 1024;

/// Carries a client's requests to a coordinator.
#[derive(Clone, Debug)]
pub struct Transport(Destination);

#[derive(Clone, Debug)]
enum Destination {
    /// A coordinator's HTTP server.
    Http { client: reqwest::Client, base: Url, token: Option<HeaderValue> },
    /// The API is called within this process, without opening a port. It serves either an embedded coordinator or the
    /// stored data of a past run.
    InProcess(ApiService),
}

/// The API as a type-erased service, so that this crate does not depend on the server's framework.
type ApiService = BoxCloneSyncService<http::Request<Body>, Response, Infallible>;

#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) method: Method,
    /// The path, such as `/v1/runs`, including the query string.
    pub(crate) path: String,
    pub(crate) headers: Vec<(HeaderName, HeaderValue)>,
    pub(crate) payload: Payload,
}

/// A request's body.
#[derive(Debug)]
pub(crate) enum Payload {
    Empty,
    Json(Vec<u8>),
    /// Raw bytes. The caller sets the `Content-Type` header.
    Bytes(Vec<u8>),
    /// A secret's value, sent as raw bytes.
    Secret(SecretValue),
    /// This many bytes, streamed from the file's current position.
    File(File, u64),
}

/// A response whose body has not been read.
pub(crate) struct Response {
    pub(crate) status: StatusCode,
    pub(crate) content_type: Option<String>,
    pub(crate) body: BoxStream<'static, Result<Bytes, String>>,
}

/// Why no coordinator answered.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "each variant's message describes it")]
pub enum TransportError {
    #[error("{url:?} is not a coordinator's address: {reason}")]
    Address { url: String, reason: String },
    #[error("the token has characters that an HTTP header cannot hold")]
    Token,
    #[error("no coordinator answers at {url}: {reason}")]
    Unreachable { url: String, reason: String },
}

impl Request {
    pub(crate) fn new(method: Method, path: impl Into<String>) -> Self {
        Self { method, path: path.into(), headers: Vec::new(), payload: Payload::Empty }
    }

    pub(crate) fn get(path: impl Into<String>) -> Self {
        Self::new(Method::GET, path)
    }

    pub(crate) fn post(path: impl Into<String>) -> Self {
        Self::new(Method::POST, path)
    }

    #[must_use]
    pub(crate) fn header(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.headers.push((name, value));
        self
    }

    #[must_use]
    pub(crate) fn payload(mut self, payload: Payload) -> Self {
        self.payload = payload;
        self
    }

    #[must_use]
    pub(crate) fn json(self, body: &impl Serialize) -> Self {
        let json = serde_json::to_vec(body).expect("our types have string keys and no failing serializers");
        self.payload(Payload::Json(json))
    }
}

impl Transport {
    /// Creates a transport to a coordinator's HTTP server, without connecting yet.
    pub fn http(address: &str, token: Option<&str>) -> Result<Self, TransportError> {
        let wrong = |reason: String| TransportError::Address { url: without_userinfo(address), reason };
        let base = Url::parse(address).map_err(|error| wrong(error.to_string()))?;
        if !base.username().is_empty() || base.password().is_some() {
            // Refuse credentials in the URL: error messages quote the URL, and a coordinator needs a token, not a
            // password.
            return Err(wrong("it has a user or a password; give a token with --token or LONGSHORE_TOKEN".to_owned()));
        }
        if !matches!(base.scheme(), "http" | "https") {
            return Err(wrong("it must begin with http:// or https://".to_owned()));
        }
        let token = token.map(bearer).transpose()?;
        let builder = longshore_protocol::http::for_address(address).map_err(|error| wrong(error.to_string()))?;
        let mut builder = builder.connect_timeout(CONNECT_TIMEOUT);
        if is_loopback(&base) {
            builder = builder.no_proxy();
        }
        let client = builder.build().map_err(|error| wrong(error.to_string()))?;
        Ok(Self(Destination::Http { client, base, token }))
    }

    /// Creates a transport that calls `service`, such as a coordinator's router, in this process.
    pub fn in_process<S, B>(service: S) -> Self
    where
        S: Service<http::Request<Body>, Response = http::Response<B>, Error = Infallible>,
        S: Clone + Send + Sync + 'static,
        S::Future: Send + 'static,
        B: hyper::body::Body<Data = Bytes> + Send + 'static,
        B::Error: Display,
    {
        let service = service.map_response(|response: http::Response<B>| {
            let (parts, body) = response.into_parts();
            let body = body.into_data_stream().map(|piece| piece.map_err(|error| error.to_string())).boxed();
            Response { status: parts.status, content_type: content_type(&parts.headers), body }
        });
        Self(Destination::InProcess(BoxCloneSyncService::new(service)))
    }

    pub(crate) fn url_of(&self, path: &str) -> String {
        match &self.0 {
            Destination::Http { base, .. } => format!("{}{path}", base.as_str().trim_end_matches('/')),
            Destination::InProcess(_) => path.to_owned(),
        }
    }

    /// Sends a request. Returns the response whatever its status.
    pub(crate) async fn send(&self, request: Request) -> Result<Response, TransportError> {
        match &self.0 {
            Destination::Http { client, base, token } => {
                send_http(client, base, token.as_ref(), request).await.map(Response::from)
            }
            Destination::InProcess(service) => Ok(send_in_process(service.clone(), request).await),
        }
    }

    /// Sends a request that asks for another protocol. Returns the response instead if the server does not switch.
    pub(crate) async fn upgrade(&self, request: Request) -> Result<Result<Upgraded, Response>, TransportError> {
        let Destination::Http { client, base, token } = &self.0 else { return self.send(request).await.map(Err) };
        let response = send_http(client, base, token.as_ref(), request).await?;
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            return Ok(Err(response.into()));
        }
        let broken = |error| TransportError::Unreachable { url: base.to_string(), reason: first_cause(&error) };
        response.upgrade().await.map(Ok).map_err(broken)
    }
}

impl From<reqwest::Response> for Response {
    fn from(response: reqwest::Response) -> Self {
        Self {
            status: response.status(),
            content_type: content_type(response.headers()),
            body: response.bytes_stream().map(|piece| piece.map_err(|error| first_cause(&error))).boxed(),
        }
    }
}

impl Response {
    /// Reads the whole body.
    pub(crate) async fn bytes(mut self) -> Result<Bytes, String> {
        let mut all = BytesMut::new();
        while let Some(piece) = self.body.next().await {
            all.extend_from_slice(&piece?);
            if all.len() > RESPONSE_BYTES_MAX {
                return Err(format!("it has more than {RESPONSE_BYTES_MAX} bytes"));
            }
        }
        Ok(all.freeze())
    }
}

fn bearer(token: &str) -> Result<HeaderValue, TransportError> {
    let mut value = HeaderValue::from_str(&format!("Bearer {token}")).map_err(|_| TransportError::Token)?;
    value.set_sensitive(true);
    Ok(value)
}

/// Removes the user information before an `@` from an address. It could hold a password, even if the address is not a
/// valid URL.
fn without_userinfo(address: &str) -> String {
    match (address.find("://"), address.rfind('@')) {
        (Some(scheme), Some(at)) if scheme < at => format!("{}…{}", &address[..scheme + 3], &address[at..]),
        (_, Some(at)) => format!("…{}", &address[at..]),
        (_, None) => address.to_owned(),
    }
}

async fn send_http(
    client: &reqwest::Client,
    base: &Url,
    token: Option<&HeaderValue>,
    request: Request,
) -> Result<reqwest::Response, TransportError> {
    let unreachable = |reason: String| TransportError::Unreachable { url: base.to_string(), reason };
    let url = format!("{}{}", base.as_str().trim_end_matches('/'), request.path);
    let mut builder = client.request(request.method, url);
    for (name, value) in request.headers {
        builder = builder.header(name, value);
    }
    if let Some(token) = token {
        builder = builder.header(AUTHORIZATION, token.clone());
    }
    let is_upload = matches!(request.payload, Payload::File(..));
    builder = match request.payload {
        Payload::Empty => builder,
        Payload::Json(json) => builder.header(CONTENT_TYPE, "application/json").body(json),
        Payload::Bytes(bytes) => builder.body(bytes),
        Payload::Secret(value) => builder.body(value.0),
        Payload::File(file, bytes) => builder
            .header(CONTENT_LENGTH, bytes)
            .body(Body::wrap_stream(ReaderStream::with_capacity(file, UPLOAD_PIECE_BYTES))),
    };
    // An upload has no time limit.
    let response = if is_upload {
        builder.send().await
    } else {
        let limit = answer_timeout(&request.path, RESPONSE_TIMEOUT);
        let sent = tokio::time::timeout(limit, builder.send()).await;
        sent.map_err(|_| unreachable(format!("no response within {} s", limit.as_secs())))?
    };
    response.map_err(|error| unreachable(first_cause(&error)))
}

async fn send_in_process(service: ApiService, request: Request) -> Response {
    let mut message = http::Request::builder().method(request.method).uri(request.path);
    for (name, value) in request.headers {
        message = message.header(name, value);
    }
    let message = match request.payload {
        Payload::Empty => message.body(Body::default()),
        Payload::Json(json) => message.header(CONTENT_TYPE, "application/json").body(Body::from(json)),
        Payload::Bytes(bytes) => message.body(Body::from(bytes)),
        Payload::Secret(value) => message.body(Body::from(value.0)),
        Payload::File(file, bytes) => message
            .header(CONTENT_LENGTH, bytes)
            .body(Body::wrap_stream(ReaderStream::with_capacity(file, UPLOAD_PIECE_BYTES))),
    };
    let message = message.expect("our own paths and headers are well formed");
    let Ok(response) = service.oneshot(message).await;
    response
}

fn content_type(headers: &HeaderMap) -> Option<String> {
    headers.get(CONTENT_TYPE)?.to_str().ok().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_with_a_password_is_refused_without_showing_it() {
        for address in ["http://u:s3cret@host:7420", "https://u:s3cret@host", "u:s3cret@host", "http://u:s3cret@[bad"] {
            let error = Transport::http(address, None).unwrap_err().to_string();
            assert!(!error.contains("s3cret") && error.contains('@'), "{error}");
        }
        assert!(Transport::http("http://[::1]:7420", None).is_ok());
    }
}
