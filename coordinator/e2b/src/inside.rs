//! A request for the inside of one sandbox: finds that, checks the request's token, and hands it to who serves it.

use std::sync::Arc;

use axum::extract::Request;
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use longshore_http::origin::protect;
use longshore_sandboxes::{Sandbox, Sandboxes};
use longshore_supervisor::calls::{Call, Place};

use crate::error::Refusal;
use crate::{files, filesystem, ports, process, rpc};

/// Where E2B's own daemon listens. Clients name it for all that is no server of theirs.
const OWN_PORT: u16 = 49983;

pub(crate) const TOKEN_HEADER: &str = "x-access-token";

/// A port of a sandbox.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Address {
    pub(crate) id: String,
    pub(crate) port: u16,
}

/// A sandbox, and the user as whom somebody works in it.
pub(crate) struct Inside {
    pub(crate) sandboxes: Arc<Sandboxes>,
    pub(crate) sandbox: Arc<Sandbox>,
    pub(crate) user: Option<String>,
}

impl Address {
    /// From `PORT-ID`.
    pub(crate) fn of_label(label: &str) -> Option<Self> {
        let (port, id) = label.split_once('-')?;
        Some(Self { id: id.to_owned(), port: port.parse().ok()? })
    }

    fn of_headers(headers: &HeaderMap) -> Option<Self> {
        let port = header(headers, "e2b-sandbox-port").map_or(Some(OWN_PORT), |port| port.parse().ok())?;
        Some(Self { id: header(headers, "e2b-sandbox-id")?.to_owned(), port })
    }
}

impl Inside {
    pub(crate) fn place(&self, path: String) -> Place {
        Place { user: self.user.clone(), path }
    }
}

pub(crate) async fn serve(sandboxes: &Arc<Sandboxes>, by_host: Option<Address>, request: Request) -> Response {
    let has_own_origin = by_host.is_some();
    let address = by_host.or_else(|| Address::of_headers(request.headers()));
    if let Some(address) = address.as_ref().filter(|address| address.port != OWN_PORT) {
        let served = ports::serve(sandboxes, address, request).await.map_err(Refusal::inside).into_response();
        // No browser may run what a sandbox serves as a page of the coordinator.
        return if has_own_origin { served } else { protect(served).await };
    }
    let is_rpc = request.method() == Method::POST && request.uri().path() != "/files";
    protect(match serve_own(sandboxes, address, request).await {
        Ok(response) => response,
        Err(refusal) if is_rpc => refusal.into_rpc_response(),
        Err(refusal) => refusal.inside().into_response(),
    })
    .await
}

async fn serve_own(
    sandboxes: &Arc<Sandboxes>,
    address: Option<Address>,
    request: Request,
) -> Result<Response, Refusal> {
    let method = request.method().clone();
    let path = request.uri().path().to_owned();
    let token = header(request.headers(), TOKEN_HEADER);
    let sandbox = match (address, token) {
        (Some(address), Some(token)) => {
            let sandbox = sandboxes.find(&address.id).await?;
            is_same(token, &sandbox.record().token)
                .then_some(sandbox)
                .ok_or_else(|| Refusal::unauthorized("the access token is not this sandbox's"))?
        }
        (address, None) if path == "/files" => files::signed(sandboxes, address, &method, request.uri()).await?,
        _ => return Err(Refusal::unauthorized("the request lacks E2b-Sandbox-Id or X-Access-Token")),
    };
    // A signature covers only the user in its query.
    let inside = Inside { sandboxes: Arc::clone(sandboxes), sandbox, user: token.and(user(request.headers())) };
    match (&method, path.as_str(), path[1..].split_once('/')) {
        (&Method::GET, "/health", _) => health(&inside).await,
        (&Method::GET, "/files", _) => files::download(inside, request.uri()).await,
        (&Method::POST, "/files", _) => files::upload(inside, request).await,
        (&Method::POST, _, Some(("process.Process", name))) => {
            process::serve(inside, name, rpc::read(request).await?).await
        }
        (&Method::POST, _, Some(("filesystem.Filesystem", name))) => {
            filesystem::serve(inside, name, rpc::read(request).await?).await
        }
        _ => Err(Refusal::not_served(&method, &path)),
    }
}

/// Asking wakes no sandbox.
async fn health(Inside { sandboxes, sandbox, .. }: &Inside) -> Result<Response, Refusal> {
    sandbox.check_runs()?;
    Ok(sandboxes.call(sandbox, &Call::Ping).await.map(|_| StatusCode::NO_CONTENT.into_response())?)
}

/// It comes as the name in `Authorization: Basic`.
fn user(headers: &HeaderMap) -> Option<String> {
    let decoded = STANDARD.decode(header(headers, AUTHORIZATION.as_str())?.strip_prefix("Basic ")?).ok()?;
    Some(String::from_utf8(decoded).ok()?.rsplit_once(':')?.0.to_owned()).filter(|user| !user.is_empty())
}

pub(crate) fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// Hashes compare in constant time.
pub(crate) fn is_same(given: &str, secret: &str) -> bool {
    blake3::hash(given.as_bytes()) == blake3::hash(secret.as_bytes())
}
