//! Refuses requests that add data while the coordinator's disk is full.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use longshore_driver::full_disk::{FullDisk, PAUSED};
use longshore_service::ServiceError;

use crate::error::ApiError;

/// Rejects uploads and new runs while the disk is full. The status is 503, as for a missing leader, so clients and
/// workers retry.
async fn refuse_while_paused(State(disk): State<Arc<FullDisk>>, request: Request, next: Next) -> Response {
    let path = request.uri().path();
    // Match `/runs` as a suffix, because runs are submitted under several versions of the API.
    let adds_data = path.ends_with("/runs") || path.starts_with("/v1/blobs/") || path == "/v1/pipelines";
    if adds_data && !request.method().is_safe() && *disk.paused().borrow() {
        return ApiError::from(ServiceError::DiskFull(PAUSED.to_owned())).respond_with(StatusCode::SERVICE_UNAVAILABLE);
    }
    next.run(request).await
}

/// Makes a router refuse uploads and new runs while the disk is full.
pub fn guard_full_disk(router: Router, disk: Arc<FullDisk>) -> Router {
    router.layer(from_fn_with_state(disk, refuse_while_paused))
}
