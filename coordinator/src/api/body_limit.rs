//! Reads a request's body into memory, or refuses it with the limit that it exceeds. axum's own refusal names none.

use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use http_body_util::LengthLimitError;

use super::error::ApiError;

pub(crate) async fn read(State(bytes_max): State<usize>, request: Request, next: Next) -> Result<Response, ApiError> {
    let (parts, body) = request.into_parts();
    Ok(next.run(Request::from_parts(parts, whole(body, bytes_max).await?.into())).await)
}

pub(crate) async fn whole(body: Body, bytes_max: usize) -> Result<Bytes, ApiError> {
    let too_large = || ApiError::TooLarge(format!("the body of this request may have at most {bytes_max} bytes"));
    to_bytes(body, bytes_max).await.map_err(|error| match error.into_inner() {
        error if error.is::<LengthLimitError>() => too_large(),
        error => ApiError::BadRequest(format!("the request broke off: {error}")),
    })
}
