//! A standby forwards requests that only the leader can serve, so clients may use the address of any coordinator.

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::Method;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderName, LOCATION, RETRY_AFTER, SET_COOKIE, WARNING};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use longshore_service::caller::Caller;
use longshore_service::{Service, ServiceError};
use longshore_wire::id_tokens::KEYS_PATH;
use longshore_wire::transport::{BODY_BYTES_MAX, DELIVERY_BYTES_MAX};

use crate::body_limit;
use crate::error::ApiError;
use crate::forwarder::{ANSWER_MAX, FORWARDED, Forwarder, SendError};

/// The response headers that are copied from the leader. The others concern the connection, or are added by the
/// standby.
const RELAYED: [HeaderName; 6] = [CACHE_CONTROL, CONTENT_TYPE, LOCATION, RETRY_AFTER, SET_COOKIE, WARNING];

/// Marks a request that is not to be forwarded.
#[derive(Clone, Copy)]
pub struct AnswerHere;

/// Middleware that forwards a request to the leader if necessary. It runs after authentication, so that no large body
/// is read without a valid token. The leader checks the token again.
pub async fn forward(State(forwarder): State<Option<Forwarder>>, request: Request, next: Next) -> Response {
    let Some(forwarder) = forwarder else { return next.run(request).await };
    let service = &forwarder.service;
    let needs_leader = match request.uri().path() {
        // A request for the signing keys adds a key if one is due.
        "/v1/workers" | "/v1/queue" | "/v1/capabilities" | "/v1/snapshots" | "/queue" | "/signed-in" | KEYS_PATH => {
            true
        }
        // With `--strict-workers`, only the leader knows whether a worker may begin an upload, and which blobs it may
        // read.
        "/v1/blobs/uploads" => service.strict_workers,
        path if path.starts_with("/v1/blobs/") => service.strict_workers && request.method() == Method::GET,
        // Forward these pages of the web UI, because only the leader knows a step's position in the queue, and the
        // names of the workers' hosts.
        path if ["/runs/", "/sandboxes", "/workers"].iter().any(|page| path.starts_with(page)) => true,
        _ => !request.method().is_safe(),
    };
    if !needs_leader || request.extensions().get::<AnswerHere>().is_some() || request.headers().contains_key(FORWARDED)
    {
        return next.run(request).await;
    }
    let Some(leader) = service.other_leader().await else { return next.run(request).await };
    let (parts, body) = request.into_parts();
    // Use a smaller body limit for requests without a token. Such a request either reads a public repository and needs
    // no body, or is a webhook delivery from a Git host.
    let bytes_max = match parts.extensions.get::<Caller>() {
        _ if parts.method.is_safe() => 0,
        Some(_) => BODY_BYTES_MAX,
        None => DELIVERY_BYTES_MAX + 1,
    };
    let body = match body_limit::whole(body, bytes_max).await {
        Ok(body) => body,
        Err(error) => return error.into_response(),
    };
    let sent = tokio::select! {
        biased;
        sent = forwarder.send(&leader, &parts, body.clone()) => sent,
        () = until_replaced(service, &leader) => Err(SendError::NoAnswer("it is no longer the leader".to_owned())),
    };
    match sent {
        Ok(answer) => {
            let is_submit = matches!(
                parts.uri.path(),
                "/v1/runs" | "/v2/runs" | "/v3/runs" | "/v4/runs" | "/v5/runs" | "/v1/pipelines"
            );
            if let Some(caller) = parts.extensions.get::<Caller>().filter(|_| is_submit && answer.status().is_success())
            {
                service.uploads.release_all(&caller.grant.tenant);
            }
            relay(answer)
        }
        // The leader is unreachable, so handle the request locally. This coordinator might become the next leader, and
        // the handler waits for that takeover.
        Err(SendError::NoConnection(error)) => {
            tracing::warn!(leader, %error, "cannot connect to the leader");
            next.run(Request::from_parts(parts, Body::from(body))).await
        }
        // Log a warning for the operator, because the cause might be a wrong `--advertise` or a firewall between
        // coordinators.
        Err(SendError::NoAnswer(reason)) => {
            tracing::warn!(leader, reason, "cannot forward a request to the leader");
            ApiError::from(ServiceError::NotLeading).into_response()
        }
    }
}

/// Waits until `leader` is no longer the leader. A forwarded request uses this to stop waiting for a frozen leader.
/// Unlike a short timeout, it does not cut off requests that are merely slow, such as a cleanup.
pub(crate) async fn until_replaced(service: &Service, leader: &str) {
    loop {
        tokio::time::sleep(ANSWER_MAX).await;
        if service.other_leader().await.is_none_or(|current| current != leader) {
            return;
        }
    }
}

fn relay(answer: reqwest::Response) -> Response {
    let mut response = Response::builder().status(answer.status());
    for (name, value) in answer.headers().iter().filter(|(name, _)| RELAYED.contains(name)) {
        response = response.header(name, value);
    }
    response.body(Body::from_stream(answer.bytes_stream())).expect("status and header come from a response")
}
