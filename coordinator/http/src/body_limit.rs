//! Limits the size of request bodies. Unlike axum's own error, ours tells the client what the limit is.

use axum::body::{Body, Bytes, HttpBody as _};
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use futures_util::{StreamExt as _, TryStreamExt as _};
use longshore_service::ServiceError;
use longshore_service::blobs::{Incoming, discard};

use crate::error::ApiError;

/// Middleware that buffers a request's body, and rejects it if it exceeds `bytes_max`.
pub async fn read(State(bytes_max): State<usize>, request: Request, next: Next) -> Result<Response, ApiError> {
    let (parts, body) = request.into_parts();
    Ok(next.run(Request::from_parts(parts, whole(body, bytes_max).await?.into())).await)
}

/// Reads a body of at most `bytes_max` bytes into memory.
pub async fn whole(body: Body, bytes_max: usize) -> Result<Bytes, ApiError> {
    let mut pieces = body.into_data_stream();
    let mut all = Vec::new();
    while let Some(piece) = pieces.next().await {
        let piece = piece.map_err(|error| ServiceError::BadRequest(format!("the request was interrupted: {error}")))?;
        if all.len() + piece.len() > bytes_max {
            discard(pieces);
            return Err(
                ServiceError::TooLarge(format!("the body of this request may have at most {bytes_max} bytes")).into()
            );
        }
        all.extend_from_slice(&piece);
    }
    Ok(all.into())
}

/// Hands a request body to the service layer as an upload, without buffering it.
pub fn incoming(body: Body) -> Incoming {
    Incoming {
        declared_bytes: body.size_hint().lower(),
        pieces: body.into_data_stream().map_err(|error| error.to_string()).boxed(),
    }
}
