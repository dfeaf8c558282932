//! Sends one `/build` request to the Docker Engine, and reads the streamed response.

use std::collections::BTreeMap;
use std::fs::File;
use std::pin::pin;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::TryStreamExt as _;
use longshore_engine::EngineError;
use longshore_protocol::features::Build;
use parking_lot::Mutex;
use reqwest::header::{CONTENT_TYPE, HeaderValue};
use reqwest::{Method, Url};
use serde_json::Value;
use tokio::sync::mpsc;
use tokio_util::io::ReaderStream;

use super::CHUNK_BYTES;
use super::progress::Progress;
use super::trust::as_written;
use crate::api::{Api, errors};

/// The maximum length of the request's path and query. The HTTP client rejects URLs of 64 KiB or more.
const PATH_BYTES_MAX: usize = 60_000;

/// The path of the call, with its query.
pub(super) fn path(
    reference: &str,
    build: &Build,
    file: &str,
    args: &BTreeMap<String, String>,
    extra: Option<(&str, String)>,
) -> String {
    let args = serde_json::to_string(args).expect("a map of texts is JSON");
    let mut url = Url::parse("engine:/build").expect("it is an address");
    url.query_pairs_mut()
        .extend_pairs([("version", "2"), ("t", reference), ("dockerfile", file), ("buildargs", &args)])
        .append_pair("forcerm", "1") // or Podman keeps the container of an instruction that has failed
        .extend_pairs(build.no_cache.then_some(("nocache", "1")))
        .extend_pairs(build.target.iter().map(|target| ("target", target)))
        .extend_pairs(extra);
    format!("{}?{}", url.path(), url.query().unwrap_or_default())
}

/// Sends the build request, and forwards its progress to `lines` until the build has ended. There is no timeout:
/// Docker cancels the build when this future is dropped, and on Podman the caller ends the build's processes.
pub(super) async fn send(api: &Api, path: String, tar: File, lines: &mpsc::Sender<String>) -> Result<(), EngineError> {
    if path.len() > PATH_BYTES_MAX {
        return Err(EngineError::BuildFailed { reason: "its `args` are too long".to_owned() });
    }
    // bollard parses `BuildKit`'s response only with a feature that pulls in a gRPC stack.
    let body = bollard::body_try_stream(ReaderStream::with_capacity(tokio::fs::File::from_std(tar), CHUNK_BYTES));
    let body = Mutex::new(Some(body));
    let path = format!("/v{}{path}", api.client().client_version());
    let mut answer = pin!(api.raw(path, move |mut request| {
        *request.method_mut() = Method::POST;
        request.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/x-tar"));
        request.map(|empty| body.lock().take().unwrap_or(empty))
    }));
    let mut unread = Vec::new();
    let mut progress = Progress::default();
    while let Some(chunk) = answer.try_next().await.map_err(|error| api.error("build", error))? {
        unread.extend_from_slice(&chunk);
        while let Some(end) = memchr::memchr(b'\n', &unread) {
            let message: Value = serde_json::from_slice(&unread[..end]).unwrap_or_default();
            unread.drain(..=end);
            if let Some(reason) = message["errorDetail"]["message"].as_str().or(message["error"].as_str()) {
                return Err(match errors::refused("build", 400, as_written(reason)) {
                    EngineError::Refused { reason, .. } => EngineError::BuildFailed { reason },
                    error => error,
                });
            }
            let status = message["aux"].as_str().and_then(|status| STANDARD.decode(status).ok());
            // Podman builds with Buildah, which reports in text.
            let text =
                message["stream"].as_str().filter(|_| api.is_podman()).unwrap_or_default().lines().map(str::to_owned);
            for line in progress.take(&status.unwrap_or_default()).into_iter().chain(text) {
                let _ = lines.send(as_written(&line)).await; // the receiver may be gone
            }
        }
    }
    Ok(())
}
