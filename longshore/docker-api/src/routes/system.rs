//! What clients ask about the Engine itself, and the answer to what is not served.

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{Method, StatusCode, Uri};
use axum::response::IntoResponse;
use futures_util::StreamExt as _;
use longshore_protocol::dockerfile::this_architecture;
use serde_json::{Value, json};

use super::request::Shared;
use crate::error::Error;

/// The oldest API that current clients accept, and the Engine that introduced it.
const API_VERSION: &str = "1.44";
const VERSION: &str = "25.0.0";

pub(super) async fn ping() -> impl IntoResponse {
    ([("api-version", API_VERSION), ("ostype", "linux")], "OK")
}

pub(super) async fn version() -> Json<Value> {
    Json(json!({
        "Platform": { "Name": concat!("Longshore ", env!("CARGO_PKG_VERSION")) },
        "Version": VERSION,
        "ApiVersion": API_VERSION,
        "MinAPIVersion": "1.24",
        "Os": "linux",
        "Arch": this_architecture(),
    }))
}

pub(super) async fn info(State(table): Shared) -> Json<Value> {
    let all = table.all();
    let running = all.iter().filter(|container| container.program().is_ok()).count();
    let paused = all.iter().filter(|container| container.state().is_paused).count().min(running);
    Json(json!({
        "ID": "longshore",
        "Name": "longshore",
        "OperatingSystem": "Longshore",
        "OSType": "linux",
        "Architecture": std::env::consts::ARCH,
        "ServerVersion": VERSION,
        "Containers": all.len(),
        "ContainersRunning": running - paused,
        "ContainersPaused": paused,
        "ContainersStopped": all.len() - running,
        "Images": table.images.lock().all().len(),
    }))
}

/// No volume has a name, so no filter changes the list.
pub(super) async fn volumes() -> Json<Value> {
    Json(json!({ "Volumes": [], "Warnings": [] }))
}

pub(super) async fn not_served(method: Method, uri: Uri, body: Body) -> Error {
    discard(body).await;
    let hint = match uri.path().split('/').nth(1) {
        Some("build" | "session" | "grpc" | "commit") => {
            "; push the image to a registry, or use `longshore sandbox create --dockerfile`"
        }
        Some("networks" | "volumes") => "; for a compose file, use `longshore sandbox create --compose`",
        _ => "",
    };
    // `docker inspect` tries every kind of object, and goes on after the words "not supported".
    Error::Refused(StatusCode::NOT_IMPLEMENTED, format!("{method} {} is not supported by Longshore{hint}", uri.path()))
}

/// Reads the body of a refused request. A client that is still sending a build's context would otherwise report a
/// broken pipe instead of the message.
pub(super) async fn discard(body: Body) {
    body.into_data_stream().any(async |piece| piece.is_err()).await;
}
