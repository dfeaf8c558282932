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
    Json(json!({
        "ID": "longshore",
        "Name": "longshore",
        "OperatingSystem": "Longshore",
        "OSType": "linux",
        "Architecture": std::env::consts::ARCH,
        "ServerVersion": VERSION,
        "Containers": all.len(),
        "ContainersRunning": running,
        "ContainersStopped": all.len() - running,
        "Images": table.images.lock().len(),
    }))
}

pub(super) async fn networks() -> Json<Value> {
    Json(json!([]))
}

pub(super) async fn not_served(method: Method, uri: Uri, body: Body) -> Error {
    // A client that is still sending a build's context would report a broken pipe instead of the message.
    body.into_data_stream().any(async |piece| piece.is_err()).await;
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
