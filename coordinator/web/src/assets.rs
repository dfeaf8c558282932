//! The style sheet, the icon and the scripts, which are part of the binary.

use axum::extract::Path;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_NONE_MATCH};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use longshore_http::ApiError;
use longshore_service::ServiceError;

macro_rules! assets {
    ($($name:literal),+) => { [$(($name, include_str!(concat!("../assets/", $name)))),+] };
}

const ASSETS: [(&str, &str); 10] = assets![
    "style.css",
    "log.css",
    "icon.svg",
    "live.js",
    "log.js",
    "lines.js",
    "folds.js",
    "rows.js",
    "ansi.js",
    "copy.js"
];

/// Serves a static file. Browsers revalidate the file on every use, so they see an upgrade at once.
pub(crate) async fn get(Path(file): Path<String>, headers: HeaderMap) -> Result<Response, ApiError> {
    let (name, text) = ASSETS.into_iter().find(|(name, _)| *name == file).ok_or(ServiceError::NotFound("page"))?;
    let media_type = match name.rsplit('.').next() {
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    let tag = format!("\"{}\"", blake3::hash(text.as_bytes()));
    let is_known = headers.get(IF_NONE_MATCH).is_some_and(|known| *known == *tag);
    let (status, text) = if is_known { (StatusCode::NOT_MODIFIED, "") } else { (StatusCode::OK, text) };
    Ok((status, [(CONTENT_TYPE, media_type), (CACHE_CONTROL, "no-cache"), (ETAG, &tag)], text).into_response())
}
