//! A mock of a registry, its token service and the coordinator's blob store, with faults.

use std::collections::{BTreeMap, VecDeque};

use axum::body::{Body, Bytes};
use axum::extract::{DefaultBodyLimit, State};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse as _, Response};
use futures_util::{StreamExt as _, stream};
use longshore_engine::layers::Digest;
use longshore_protocol::BlobHash;
use longshore_worker::BlobSource;
use tokio::sync::watch;

/// The `Authorization` header for `user:secret`.
const BASIC: &str = "Basic dXNlcjpzZWNyZXQ=";

#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    Pass,
    Status(u16),
    /// Responds with 429, and with this many seconds in `Retry-After`.
    RetryAfter(u32),
    /// Sends only half of the body.
    Cut,
    /// Flips one bit in transit. The stored blob stays intact.
    Flip,
}

#[derive(Default)]
pub(crate) struct Content {
    /// The stored blobs, by the last segment of their URL.
    pub(crate) blobs: BTreeMap<String, Vec<u8>>,
    pub(crate) downloads: usize,
    /// The authentication scheme that the server requires: `Basic` or `Bearer`.
    pub(crate) scheme: Option<&'static str>,
    faults: VecDeque<(Method, Fault)>,
}

#[derive(Clone)]
pub(crate) struct Server {
    pub(crate) host: String,
    pub(crate) content: watch::Sender<Content>,
}

impl Server {
    pub(crate) async fn start() -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = Self { host: listener.local_addr().unwrap().to_string(), content: watch::Sender::default() };
        let handle = async |State(server): State<Self>, request: Parts, body: Bytes| {
            let mut answer = None;
            server.content.send_modify(|content| answer = Some(content.answer(&server.host, &request, &body)));
            answer.unwrap()
        };
        // Respond like a coordinator that does not issue passes to workers.
        let app = axum::Router::new().route("/v1/workers/{worker}/pass", axum::routing::post(StatusCode::NOT_FOUND));
        let app = app.fallback(handle).layer(DefaultBodyLimit::disable()).with_state(server.clone());
        tokio::spawn(async move { axum::serve(listener, app).await });
        server
    }

    pub(crate) fn blobs(&self) -> BlobSource {
        BlobSource::Http { coordinator: format!("http://{}", self.host), token: None }
    }

    /// Applies these faults, in order, to the next requests with this HTTP method.
    pub(crate) fn fail(&self, method: &Method, faults: &[Fault]) {
        self.content.send_modify(|content| content.faults.extend(faults.iter().map(|fault| (method.clone(), *fault))));
    }
}

impl Content {
    fn answer(&mut self, host: &str, request: &Parts, body: &[u8]) -> Response {
        if let Some(answer) = self.authenticate(host, request, body) {
            return answer;
        }
        let fault = self.faults.pop_front_if(|(method, _)| *method == request.method).map_or(Fault::Pass, |(_, f)| f);
        let path = request.uri.path();
        let query = request.uri.query().unwrap_or_default();
        let name = path.rsplit('/').next().unwrap();
        match (fault, request.method.as_str()) {
            (Fault::Status(status), _) => (StatusCode::from_u16(status).unwrap(), "secret").into_response(),
            (Fault::RetryAfter(seconds), _) => {
                (StatusCode::TOO_MANY_REQUESTS, [("retry-after", seconds)]).into_response()
            }
            (_, "POST") if path.starts_with("/v2/") => {
                (StatusCode::ACCEPTED, [("location", "/v2/upload?signature=secret")]).into_response()
            }
            (_, "PUT" | "POST") => {
                let name = if path.starts_with("/v1/") {
                    BlobHash::of(body).to_string()
                } else {
                    Digest::of(body).to_string()
                };
                self.blobs.insert(name, body.to_vec());
                StatusCode::CREATED.into_response()
            }
            (_, "DELETE") => self.blobs.remove(name).map(drop).ok_or(StatusCode::NOT_FOUND).into_response(),
            (_, method) => {
                if query == "verify=true" {
                    self.blobs.retain(|known, blob| known != name || BlobHash::of(blob).as_str() == name);
                }
                self.downloads += usize::from(method == "GET");
                self.blobs.get(name).map(|blob| spoil(blob.clone(), fault)).ok_or(StatusCode::NOT_FOUND).into_response()
            }
        }
    }

    fn authenticate(&self, host: &str, request: &Parts, body: &[u8]) -> Option<Response> {
        let scheme = self.scheme?;
        let sent = |value: &str| request.headers.get("authorization").is_some_and(|sent| sent == value);
        if request.uri.path() == "/token" {
            let asked = format!("{}{}", request.uri, String::from_utf8_lossy(body));
            let known = asked.contains("scope=repository") && (sent(BASIC) || asked.ends_with("refresh_token=secret"));
            let only_pulls = asked.contains("%3Apull") && !asked.contains("pull%2Cpush");
            let token = format!(r#"{{"token": "secret{}"}}"#, if only_pulls { " to pull" } else { "" });
            return Some(known.then_some(token).ok_or(StatusCode::UNAUTHORIZED).into_response());
        }
        // Behave like Quay: a challenge names what this request needs, and a request whose token lacks a permission
        // gets no new challenge.
        let reads = request.method.is_safe();
        if sent("Bearer secret to pull") && request.method != Method::DELETE {
            return (!reads).then(|| StatusCode::UNAUTHORIZED.into_response());
        }
        let actions = if reads { "pull" } else { "pull,push" };
        let challenge = format!(r#"{scheme} realm="http://{host}/token",service=mock,scope="repository:ci:{actions}""#);
        let known = sent(if scheme == "Basic" { BASIC } else { "Bearer secret" });
        (!known).then(|| (StatusCode::UNAUTHORIZED, [("www-authenticate", challenge)]).into_response())
    }
}

fn spoil(mut blob: Vec<u8>, fault: Fault) -> Body {
    let half = blob.len() / 2;
    match fault {
        Fault::Cut => {
            let pieces = stream::iter([Ok(blob[..half].to_vec()), Err(std::io::Error::other("cut"))]);
            // Yield between the pieces, so that the first half of the body is really sent.
            return Body::from_stream(pieces.then(async |piece| {
                tokio::task::yield_now().await;
                piece
            }));
        }
        Fault::Flip => blob[half] ^= 1,
        _ => {}
    }
    blob.into()
}
