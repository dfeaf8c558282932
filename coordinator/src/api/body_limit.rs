//! Reads a request's body into memory, or refuses it with the limit that it exceeds. axum's own refusal names none.

use std::time::Duration;

use axum::body::{Body, BodyDataStream, Bytes};
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use futures_util::StreamExt as _;
use longshore_protocol::process::spawn;
use tokio::time::timeout;

use super::error::ApiError;

/// Long enough for a client to read its answer.
const LINGER: Duration = Duration::from_secs(2);

pub(crate) async fn read(State(bytes_max): State<usize>, request: Request, next: Next) -> Result<Response, ApiError> {
    let (parts, body) = request.into_parts();
    Ok(next.run(Request::from_parts(parts, whole(body, bytes_max).await?.into())).await)
}

pub(crate) async fn whole(body: Body, bytes_max: usize) -> Result<Bytes, ApiError> {
    let (mut pieces, mut all) = (body.into_data_stream(), Vec::new());
    while let Some(piece) = pieces.next().await {
        let piece = piece.map_err(|error| ApiError::BadRequest(format!("the request broke off: {error}")))?;
        if all.len() + piece.len() > bytes_max {
            discard(pieces);
            return Err(ApiError::TooLarge(format!("the body of this request may have at most {bytes_max} bytes")));
        }
        all.extend_from_slice(&piece);
    }
    Ok(all.into())
}

/// Reads a refused body for a while. Closing the connection at once would lose the answer, which says why.
pub(crate) fn discard(mut pieces: BodyDataStream) {
    spawn(timeout(LINGER, async move { while let Some(Ok(_)) = pieces.next().await {} }));
}
