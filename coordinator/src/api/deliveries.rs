//! The webhook of a repository: a delivery is verified, stored and answered. Its [watcher](crate::triggers) works on it.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use longshore_core::journal::Millis;
use longshore_protocol::process::{ordered_id, wall_ms};

use super::body_limit;
use super::error::ApiError;
use super::state::ApiState;
use crate::forges::{DELIVERY_BYTES_MAX, Delivery, EVENT_HEADER, Hint, SIGNATURE_HEADER, is_signed};
use crate::format;
use crate::repositories::{StoredRepository, Topic};
use crate::store::documents::{Document, DocumentChanges, Kind};

/// For so long a replay is named. A later one finds nothing new either.
const SEEN_MS: Millis = 7 * 24 * 60 * 60 * 1000;

/// 202 if it is stored, 200 if there is nothing to do.
pub(super) async fn receive(
    State(state): State<Arc<ApiState>>,
    id: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
    body: Body,
) -> Result<StatusCode, ApiError> {
    let Path(id) = id?;
    let stored: StoredRepository =
        state.store.read(Kind::Repository, &id).await?.ok_or(ApiError::NotFound("repository"))?;
    let credentials =
        stored.credentials(state.secrets.key()).map_err(|reason| ApiError::Internal(reason.to_owned()))?;
    let body = body_limit::whole(body, DELIVERY_BYTES_MAX).await;
    if let Err(ApiError::TooLarge(_)) = body {
        let limit = format::bytes(DELIVERY_BYTES_MAX as u64);
        state.note(&id, Topic::Delivery, &format!("a delivery of more than {limit} was refused; {CATCH_UP}")).await;
    }
    let (body, header) = (body?, |name| headers.get(name).map_or(&b""[..], HeaderValue::as_bytes));
    if !is_signed(&credentials.webhook_secret, header(SIGNATURE_HEADER), &body) {
        let hint = "if the forge has sent it, add the repository again";
        state.note(&id, Topic::Signature, &format!("a delivery with a wrong signature was refused; {hint}")).await;
        return Err(ApiError::WrongSignature);
    }
    let hint = match Hint::read(&String::from_utf8_lossy(header(EVENT_HEADER)), &body) {
        Ok(Some(hint)) => hint,
        Ok(None) => return Ok(StatusCode::OK),
        Err(error) => {
            let message = format!("a delivery is not the JSON of its event ({error}); {CATCH_UP}");
            state.note(&id, Topic::Delivery, &message).await;
            return Err(ApiError::BadRequest(message));
        }
    };
    let (seen_id, mut changes) = seen(&id, &body);
    if state.store.document(Kind::SeenDelivery, &seen_id).await?.is_some() {
        state.note(&id, Topic::Replay, "a delivery came again, and was ignored").await;
        return Ok(StatusCode::OK);
    }
    let delivery = Delivery { id: format!("{id}/{}", ordered_id().simple()), hint };
    changes.insert((Kind::ForgeDelivery, delivery.id.clone()), Some(Document::of(&delivery, None)));
    state.save(changes).await?;
    Ok(StatusCode::ACCEPTED)
}

/// The id by which a replay of a delivery is known, and what saves that id. The id in its headers is not signed.
pub(super) fn seen(repository: &str, body: &[u8]) -> (String, DocumentChanges) {
    let id = format!("{repository}/{}", blake3::hash(body));
    (id.clone(), [((Kind::SeenDelivery, id), Some(Document::of(&(), Some(wall_ms() + SEEN_MS))))].into())
}

const CATCH_UP: &str = "the next comparison of refs finds its commit";

impl ApiState {
    pub(super) async fn note(&self, repository: &str, topic: Topic, message: &str) {
        if !self.refusals.is_news(repository, topic) {
            return;
        }
        if let Err(error) = self.save(topic.note(repository, Some(message))).await {
            tracing::debug!(%error, "cannot note a delivery that was refused");
        }
    }
}
