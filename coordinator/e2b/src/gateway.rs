//! Recognises sandbox requests by their host or path, and serves them or forwards them to the leader.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::Uri;
use axum::http::header::HOST;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use longshore_http::forwarder::{FORWARDED, Forwarder};
use longshore_http::origin::protect;
use longshore_sandboxes::Sandboxes;
use longshore_wire::transport::{E2B_API_PATH, E2B_SANDBOX_PATH};
use tower::ServiceExt as _;

use crate::domain::{self, Prefix};
use crate::error::Refusal;
use crate::inside::Address;
use crate::{dispatch, key, link};

struct Gateway {
    sandboxes: Arc<Sandboxes>,
    api: Router,
    forwarder: Option<Forwarder>,
}

#[derive(Debug, PartialEq, Eq)]
enum Target {
    /// A request to E2B's API. The value is the path prefix under which the API was called.
    Api(&'static str),
    /// A request to a sandbox's processes, files or ports, with its path prefix and the sandbox's address. If the
    /// address is `None`, the request identifies its sandbox by headers or by a signature.
    Inside(&'static str, Option<Address>),
    /// A request from the worker with this id to open the connection through which the coordinator calls that worker's
    /// sandboxes.
    Link(String),
}

/// Puts E2B's routes in front of the router `own`, which receives all other requests.
pub fn before(own: Router, sandboxes: Arc<Sandboxes>, forwarder: Option<Forwarder>) -> Router {
    let gateway = Arc::new(Gateway { api: crate::api(Arc::clone(&sandboxes)), sandboxes, forwarder });
    own.layer(from_fn_with_state(gateway, route))
}

async fn route(State(gateway): State<Arc<Gateway>>, request: Request, next: Next) -> Response {
    let host = request.headers().get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    match target(host, request.uri().path(), gateway.sandboxes.config.domain.as_deref()) {
        Some(target) => Box::pin(serve(&gateway, target, request)).await.into_response(),
        None => next.run(request).await,
    }
}

fn target(host: &str, path: &str, domain: Option<&str>) -> Option<Target> {
    let name = |host: &str| host.split(':').next().unwrap_or_default().to_ascii_lowercase();
    let suffix = format!(".{}", name(domain.unwrap_or(domain::LOCAL)));
    let label = name(host).strip_suffix(&suffix).map(str::to_owned);
    let is_below =
        |prefix: &str| path.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    let worker = path.strip_prefix("/v1/workers/").and_then(|rest| rest.strip_suffix("/link"));
    Some(match (label.as_deref(), label.as_deref().and_then(Address::of_label)) {
        (Some("api"), _) if domain.is_some() => Target::Api(""),
        (_, Some(address)) => Target::Inside("", Some(address)),
        _ if is_below(E2B_SANDBOX_PATH) => Target::Inside(E2B_SANDBOX_PATH, None),
        _ if is_below(E2B_API_PATH) => Target::Api(E2B_API_PATH),
        // Accept `/files` without the path prefix too, because SDKs drop the prefix from the URLs that they sign.
        _ if path == "/files" => Target::Inside("", None),
        _ => Target::Link(worker?.to_owned()),
    })
}

async fn serve(gateway: &Gateway, target: Target, request: Request) -> Result<Response, Refusal> {
    let sandboxes = &gateway.sandboxes;
    let (mut parts, body) = request.into_parts();
    // Authenticate before forwarding to the leader. Otherwise the leader would attribute wrong API keys to this
    // standby's IP address, and rate-limit the standby.
    match target {
        Target::Api(prefix) if parts.uri.path()[prefix.len()..].starts_with("/uploads/") => {}
        Target::Api(prefix) => {
            let caller = key::caller(&sandboxes.service, &mut parts).await?;
            parts.extensions.insert(caller);
            parts.extensions.insert(Prefix(prefix));
        }
        Target::Link(ref worker) => link::check(&sandboxes.service, &parts, worker).await?,
        Target::Inside(..) => {}
    }
    let request = Request::from_parts(parts, body);
    if !request.headers().contains_key(FORWARDED)
        && let Some(forwarder) = &gateway.forwarder
        && let Some(leader) = sandboxes.service.other_leader().await
    {
        return Ok(forwarder.tunnel(&leader, request).await);
    }
    match target {
        Target::Api(prefix) => {
            let Ok(response) = gateway.api.clone().oneshot(without_prefix(request, prefix)).await;
            Ok(protect(response).await)
        }
        Target::Inside(prefix, address) => {
            Ok(dispatch::serve(sandboxes, address, without_prefix(request, prefix)).await)
        }
        Target::Link(worker) => link::accept(sandboxes, &worker, request).await,
    }
}

fn without_prefix(mut request: Request, prefix: &str) -> Request {
    let rest = request.uri().path_and_query().and_then(|whole| whole.as_str().strip_prefix(prefix)).unwrap_or_default();
    *request.uri_mut() = format!("/{}", rest.strip_prefix('/').unwrap_or(rest)).parse::<Uri>().unwrap_or_default();
    request
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_known_by_its_host_or_its_path() {
        let at = |port| Some(Target::Inside("", Some(Address { id: "0a1b".to_owned(), port })));
        for (host, path, expected) in [
            ("ci:7420", "/v1/runs", None),
            ("ci", "/e2bx", None),
            ("ci", "/e2b/sandboxes", Some(Target::Api("/e2b"))),
            ("ci", "/e2b/sandbox/health", Some(Target::Inside("/e2b/sandbox", None))),
            ("ci", "/files", Some(Target::Inside("", None))),
            ("ci", "/v1/workers/w/link", Some(Target::Link("w".to_owned()))),
            ("API.box.test:443", "/sandboxes", Some(Target::Api(""))),
            ("80-0a1b.box.test", "/v1/runs", at(80)),
            ("80-0a1b.otherbox.test", "/", None),
            ("ci.box.test", "/", None),
        ] {
            assert_eq!(target(host, path, Some("box.test:8443")), expected, "{host}{path}");
        }
    }
}
