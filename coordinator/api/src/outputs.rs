//! Serves the output files of a settled step: as one tar, as a list of names, or one file at a time.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use longshore_http::ApiError;
use longshore_protocol::features::OutputFiles;
use longshore_protocol::http::percent_encoded;
use longshore_protocol::{RunId, StepName};
use longshore_service::caller::Caller;
use longshore_service::runs::steps::step_of;
use longshore_service::{Service, ServiceError};
use longshore_storage::output_files::Packed;
use longshore_wire::outputs::OutputFileList;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::blobs;
use crate::page_query::Page;

/// The image formats that a browser may display, by their magic bytes. None of them can run a script.
const PICTURES: [(&[u8], &str); 3] =
    [(b"\x89PNG", "image/png"), (b"\xff\xd8\xff", "image/jpeg"), (b"GIF8", "image/gif")];

type StepPath = Result<Path<(RunId, StepName)>, PathRejection>;

#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct Wanted {
    /// The file's path within the step's outputs.
    path: String,
    /// Make a browser save the file instead of displaying it.
    #[serde(default)]
    download: bool,
}

pub(crate) async fn tar(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    path: StepPath,
) -> Result<Response, ApiError> {
    let files = files_of(&service, &caller, path).await?;
    blobs::download(&service, &files.blob, "application/x-tar").await
}

pub(crate) async fn list(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    path: StepPath,
    page: Result<Query<Page>, QueryRejection>,
) -> Result<Json<OutputFileList>, ApiError> {
    let files = files_of(&service, &caller, path).await?;
    let Query(Page { limit, cursor }) = page?;
    Ok(Json(service.list_files(&files, limit, cursor.as_deref()).await?))
}

/// Serves one output file. HTML and SVG are sent as plain text, so that a step cannot run scripts in the web UI's
/// origin.
pub(crate) async fn file(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    path: StepPath,
    wanted: Result<Query<Wanted>, QueryRejection>,
) -> Result<Response, ApiError> {
    let tar = Packed::new(&service.blobs, &files_of(&service, &caller, path).await?);
    let Query(Wanted { path, download }) = wanted?;
    let parts: Vec<_> = path.split('/').filter(|part| !matches!(*part, "" | ".")).collect();
    let file = tar.find(parts.join("/")).await?.ok_or(ServiceError::NotFound("file"))?;
    if let Some(link) = &file.link {
        return Err(ServiceError::BadRequest(format!("it is a link to `{link}`, not a file")).into());
    }
    let mut pieces = tar.content(&file).boxed();
    let first = pieces.try_next().await?.unwrap_or_default();
    let shown_as = shown_as(&first).filter(|_| !download);
    let how = if shown_as.is_some() { "inline" } else { "attachment" };
    let name = percent_encoded(parts.last().unwrap_or(&""));
    let headers = [
        (CONTENT_TYPE, shown_as.unwrap_or("application/octet-stream").to_owned()),
        (CONTENT_LENGTH, file.bytes.to_string()),
        (CONTENT_DISPOSITION, format!("{how}; filename*=UTF-8''{name}")),
    ];
    Ok((headers, Body::from_stream(stream::iter([Ok(first)]).chain(pieces))).into_response())
}

fn shown_as(beginning: &[u8]) -> Option<&'static str> {
    let picture = PICTURES.into_iter().find(|(mark, _)| beginning.starts_with(mark)).map(|(_, kind)| kind);
    picture.or_else(|| (!beginning.contains(&0)).then_some("text/plain; charset=utf-8"))
}

async fn files_of(service: &Service, caller: &Caller, path: StepPath) -> Result<OutputFiles, ApiError> {
    let Path((run, step)) = path?;
    let (_, view) = step_of(&service.run_of(caller, run).await?, step).await?;
    view.outputs.and_then(|outputs| outputs.files).ok_or(ServiceError::NotFound("output").into())
}
