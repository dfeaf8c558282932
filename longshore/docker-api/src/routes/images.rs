//! Images. Their files stay on the fleet, and this process remembers only their descriptions.

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{Method, StatusCode, Uri};
use axum::response::IntoResponse;
use bollard::models::{ImageInspect, ImageSummary};
use futures_util::stream;
use jiff::Timestamp;
use longshore_protocol::dockerfile::PlatformBase;
use longshore_protocol::pull::split_registry;
use serde_json::{Value, json};

use super::lists::{has_label, pattern};
use super::request::{Options, Shared};
use super::system::not_served;
use crate::body::refusal;
use crate::error::{Error, Result};
use crate::images::familiar;

/// An image's name and tag, without its registry.
const NAME: &str = r"^[a-z0-9]+(([._/]|__|-+)[a-z0-9]+)*:\w[\w.-]{0,127}$";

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
    let architecture = table.pull(&name).await?.architecture.unwrap_or_default();
    if PlatformBase::new("", options.text("platform")).is_some_and(|wanted| wanted.architecture != architecture) {
        return Err(refusal("platform", &format!(" for another processor than the fleet's, which is {architecture}")));
    }
    let line = json!({ "status": format!("Status: The fleet has {}", familiar(&name)) });
    // The SDK expects progress in chunks.
    Ok(([(CONTENT_TYPE, "application/json")], Body::from_stream(stream::iter([Result::Ok(format!("{line}\r\n"))]))))
}

/// Gives an image another name, which only this process knows.
pub(super) async fn tag(
    State(table): Shared,
    Path(path): Path<String>,
    options: Options,
    uri: Uri,
    body: Body,
) -> Result<StatusCode> {
    let Some(source) = path.strip_suffix("/tag") else { return Err(not_served(Method::POST, uri, body).await) };
    let repository = options.text("repo");
    let name = options.get("tag").map_or_else(|| familiar(repository), |tag| format!("{repository}:{tag}"));
    if !pattern(NAME)?.is_match(split_registry(&name).1) {
        return Err(Error::invalid(format!("invalid reference format: {name}")));
    }
    let image = table.image(source).await?;
    let reference = table.reference(source);
    table.images.lock().remember(&name, reference, image);
    Ok(StatusCode::CREATED)
}

/// Only forgets the image. Hosts remove images when they need the space.
pub(super) async fn remove(State(table): Shared, Path(name): Path<String>, options: Options) -> Result<Json<Value>> {
    let names = table.images.lock().forget(&name, options.flag("force"))?;
    Ok(Json(names.iter().map(|name| json!({ "Untagged": name })).collect()))
}

pub(super) async fn list(State(table): Shared, options: Options) -> Result<Json<Vec<ImageSummary>>> {
    let mut filters = options.filters(&["dangling", "label", "reference"])?;
    // Every listed image has a name.
    if filters.remove("dangling").is_some_and(|values| values.iter().any(|it| it == "true" || it == "1")) {
        return Ok(Json(Vec::new()));
    }
    let globs = filters
        .remove("reference")
        .map_or(".*".to_owned(), |it| it.join("|").replace('.', r"\.").replace('*', "[^/]*"));
    let wanted = pattern(&format!("^({globs})([:@][^/]*)?$"))?;
    let mut images: Vec<_> = table.images.lock().all().into_iter().map(summary).collect();
    images.retain_mut(|image| {
        image.repo_tags.retain(|name| wanted.is_match(name.as_str()));
        image.repo_digests.retain(|name| wanted.is_match(name.as_str()));
        let has_name = !image.repo_tags.is_empty() || !image.repo_digests.is_empty();
        has_name && filters.values().flatten().all(|label| has_label(&image.labels, label))
    });
    Ok(Json(images))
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
