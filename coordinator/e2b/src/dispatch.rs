//! Routes a request for a sandbox's processes, files or ports: finds the sandbox, checks the token, calls the handler.

use std::sync::Arc;

use axum::extract::Request;
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use longshore_http::origin::protect;
use longshore_sandboxes::Sandboxes;
use longshore_supervisor::calls::Call;

use crate::error::Refusal;
use crate::inside::{Address, Inside, OWN_PORT, TOKEN_HEADER, header, is_same};
use crate::{files, filesystem, ports, process, rpc};

pub(crate) async fn serve(sandboxes: &Arc<Sandboxes>, by_host: Option<Address>, request: Request) -> Response {
    let has_own_origin = by_host.is_some();
    let address = by_host.or_else(|| Address::of_headers(request.headers()));
    if let Some(address) = address.as_ref().filter(|address| address.port != OWN_PORT) {
        let served = ports::serve(sandboxes, address, request).await.map_err(Refusal::inside).into_response();
        // Add security headers unless the sandbox has its own host name. A browser must not run a sandbox's content
        // under the coordinator's origin.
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
            let sandbox = sandboxes.find_target(None, &address.id).await?;
            is_same(token, &sandbox.record().token)
                .then_some(sandbox)
                .ok_or_else(|| Refusal::unauthorized("the access token is not this sandbox's"))?
        }
        (address, None) if path == "/files" => files::signed(sandboxes, address, &method, request.uri()).await?,
        _ => return Err(Refusal::unauthorized("the request lacks E2b-Sandbox-Id or X-Access-Token")),
    };
    // Ignore the user in the `Authorization` header of a signed request, because the signature covers only the user in
    // the query string.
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

/// Checks that the sandbox is running and answers a ping. This check does not resume a paused sandbox.
async fn health(Inside { sandboxes, sandbox, .. }: &Inside) -> Result<Response, Refusal> {
    sandbox.check_runs()?;
    Ok(sandboxes.call(sandbox, &Call::Ping).await.map(|_| StatusCode::NO_CONTENT.into_response())?)
}

/// The user account for a request, which clients send as the name in `Authorization: Basic`.
fn user(headers: &HeaderMap) -> Option<String> {
    let decoded = STANDARD.decode(header(headers, AUTHORIZATION.as_str())?.strip_prefix("Basic ")?).ok()?;
    Some(String::from_utf8(decoded).ok()?.rsplit_once(':')?.0.to_owned()).filter(|user| !user.is_empty())
}
