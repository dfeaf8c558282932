//! Images. Their files stay on the fleet, and this process remembers only their descriptions.

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{Method, Uri};
use axum::response::IntoResponse;
use bollard::models::{ImageInspect, ImageSummary};
use futures_util::stream;
use jiff::Timestamp;
use serde_json::{Value, json};

use super::lists::{has_label, pattern};
use super::request::{Options, Shared};
use super::system::not_served;
use crate::error::{Error, Result};

pub(super) async fn inspect(State(table): Shared, Path(path): Path<String>, uri: Uri) -> Result<Json<ImageInspect>> {
    match path.strip_suffix("/json") {
        Some(name) => table.image(name).await.map(Json),
        None => Err(not_served(Method::GET, uri, Body::empty()).await),
    }
}

pub(super) async fn pull(State(table): Shared, options: Options, uri: Uri, body: Body) -> Result<impl IntoResponse> {
    let name = match (options.get("fromImage"), options.get("tag")) {
        (None, _) => return Err(not_served(Method::POST, uri, body).await),
        (Some(name), None) => name.to_owned(),
        (Some(name), Some(tag)) => format!("{name}{}{tag}", if tag.contains(':') { '@' } else { ':' }),
    };
    table.pull(table.reference(&name)).await?;
    let line = json!({ "status": format!("Status: The fleet has {}", table.reference(&name)) });
    // The SDK expects progress in chunks.
    Ok(([(CONTENT_TYPE, "application/json")], Body::from_stream(stream::iter([Result::Ok(format!("{line}\r\n"))]))))
}

/// Only forgets the image. Hosts remove images when they need the space.
pub(super) async fn remove(State(table): Shared, Path(name): Path<String>) -> Result<Json<Value>> {
    let reference = table.reference(&name);
    table.images.lock().remove(&reference).ok_or_else(|| Error::not_found(format!("No such image: {reference}")))?;
    Ok(Json(json!([{ "Untagged": reference }])))
}

pub(super) async fn list(State(table): Shared, options: Options) -> Result<Json<Vec<ImageSummary>>> {
    let mut filters = options.filters(&["reference", "label"])?;
    let globs = filters
        .remove("reference")
        .map_or(".*".to_owned(), |it| it.join("|").replace('.', r"\.").replace('*', "[^/]*"));
    let wanted = pattern(&format!("^({globs})(:[^/]*)?$"))?;
    let images = table.images.lock();
    let named =
        images.iter().filter(|(name, _)| wanted.is_match(name.as_str())).map(|(_, image)| summary(image.clone()));
    Ok(Json(named.filter(|image| filters.values().flatten().all(|label| has_label(&image.labels, label))).collect()))
}

fn summary(image: ImageInspect) -> ImageSummary {
    ImageSummary {
        id: image.id.unwrap_or_default(),
        repo_tags: image.repo_tags.unwrap_or_default(),
        repo_digests: image.repo_digests.unwrap_or_default(),
        created: image.created.and_then(|it| it.parse().ok()).map_or(0, Timestamp::as_second),
        size: image.size.unwrap_or(0),
        labels: image.config.and_then(|it| it.labels).unwrap_or_default(),
        ..ImageSummary::default()
    }
}
