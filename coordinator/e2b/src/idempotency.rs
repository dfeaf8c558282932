//! Handles the `Idempotency-Key` header. A repeated `POST` gets the stored response of the first successful request
//! with the same key.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use longshore_core::journal::Millis;
use longshore_protocol::process::wall_ms;
use longshore_sandboxes::{Finish as _, Sandboxes};
use longshore_service::ServiceError;
use longshore_service::caller::Caller;
use longshore_service::submit::{hash, key_id};
use longshore_storage::store::documents::{Collection as _, Kind, StringKeyed};
use longshore_wire::transport::IDEMPOTENCY_KEY;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::Mutex;

use crate::error::Refusal;
use crate::{BODY_BYTES_MAX, parse};

/// How long a response is stored. This is far longer than any client keeps retrying.
const KEEP_MS: Millis = 24 * 60 * 60 * 1000;

pub(crate) struct Keys {
    sandboxes: Arc<Sandboxes>,
    /// A lock for each key whose request is being served. A concurrent repeat waits for it.
    locks: parking_lot::Mutex<HashMap<String, Weak<Mutex<()>>>>,
}

/// An extension of a request with a key. It is equal for the tries of one request of one tenant.
#[derive(Clone)]
pub(crate) struct RequestId(pub(crate) String);

#[derive(Serialize, Deserialize)]
struct Answer {
    request_hash: String,
    status: u16,
    body: String,
}

/// The stored responses, by the [`key_id`] of the tenant and the idempotency key.
struct Answers;

impl StringKeyed for Answers {
    const KIND: Kind = Kind::SandboxAnswer;
    type Value = Answer;
}

pub(crate) async fn once(State(keys): State<Arc<Keys>>, request: Request, next: Next) -> Result<Response, Refusal> {
    let key = request.headers().get(IDEMPOTENCY_KEY).filter(|_| request.method() == Method::POST);
    let Some((key, caller)) = key.zip(request.extensions().get::<Caller>()) else { return Ok(next.run(request).await) };
    let id = key_id(&caller.own_tenant()?, key.as_bytes())?;
    let (mut parts, body) = request.into_parts();
    let body = to_bytes(body, BODY_BYTES_MAX).await.map_err(|error| Refusal::invalid(error.to_string()))?;
    let mut fields: Value = parse(&body)?;
    fields.sort_all_objects();
    let request_hash = hash(&(parts.uri.path(), fields))?;

    let lock = keys.lock_of(&id).lock_owned().await;
    let term = keys.sandboxes.term().await?;
    match keys.sandboxes.service.store.get::<Answers>(&id).await.map_err(ServiceError::from)? {
        Some(answer) if answer.request_hash == request_hash => return Ok(answer.response()),
        Some(_) => return Err(Refusal::new(StatusCode::CONFLICT, "this Idempotency-Key was used for another request")),
        None => {}
    }
    parts.extensions.insert(RequestId(hash(&(&id, &request_hash))?));
    let response = next.run(Request::from_parts(parts, Body::from(body))).await;
    if !response.status().is_success() {
        return Ok(response);
    }
    let store = async move {
        let status = response.status().as_u16();
        let body =
            to_bytes(response.into_body(), usize::MAX).await.map_err(|it| ServiceError::Internal(it.to_string()))?;
        let answer = Answer { request_hash, status, body: String::from_utf8_lossy(&body).into_owned() };
        let changes = Answers::put(&id, &answer, Some(wall_ms() + KEEP_MS));
        // Only log a failed save. The request has already taken effect, and an error would make the client repeat it.
        if let Err(error) = keys.sandboxes.service.save(changes).await {
            tracing::warn!(%error, "cannot store the answer for an idempotency key");
        }
        drop(lock);
        Ok(answer.response())
    };
    Ok(term.finish(store).await?)
}

impl Keys {
    pub(crate) fn new(sandboxes: Arc<Sandboxes>) -> Arc<Self> {
        Arc::new(Self { sandboxes, locks: parking_lot::Mutex::default() })
    }

    fn lock_of(&self, id: &str) -> Arc<Mutex<()>> {
        let mut locks = self.locks.lock();
        // Drop unused locks only when the map is full, because thousands of requests may be in progress.
        if locks.len() == locks.capacity() {
            locks.retain(|_, lock| lock.strong_count() > 0);
            let used = locks.len();
            locks.reserve(used);
        }
        let lock = locks.get(id).and_then(Weak::upgrade).unwrap_or_default();
        locks.insert(id.to_owned(), Arc::downgrade(&lock));
        lock
    }
}

impl Answer {
    fn response(self) -> Response {
        let status = StatusCode::from_u16(self.status).unwrap_or_default();
        (status, [(CONTENT_TYPE, "application/json")], self.body).into_response()
    }
}
