//! Detects an image that lacks the blobs of its layers.

use std::pin::pin;

use bollard::query_parameters::ExportImageOptions;
use futures_util::StreamExt as _;
use longshore_engine::EngineError;

use super::saved;
use crate::api::{Api, QUESTION, errors};

/// `docker save` writes only the manifests of a damaged image. They are far smaller than this.
const MANIFESTS_BYTES_MAX: usize = 1 << 20;

/// Whether the Engine has an image, and saves it without its layers.
pub(super) async fn lacks_blobs(api: &Api, image: &str) -> Result<bool, EngineError> {
    let api = api.clone();
    let image = api.exact(image);
    // A task reads the archive to its end, because Engine 26 keeps the blobs of an interrupted save for ever.
    let read = tokio::spawn(async move {
        let mut pieces = pin!(api.client().export_image(&image, None::<ExportImageOptions>));
        let mut archive = Vec::new();
        while let Some(piece) = api.limited("save", QUESTION, async { pieces.next().await.transpose() }).await? {
            if archive.len() < MANIFESTS_BYTES_MAX {
                archive.extend_from_slice(&piece);
            }
        }
        Ok(archive.len() < MANIFESTS_BYTES_MAX && saved::lacks_layers(&archive).unwrap_or(false))
    });
    match read.await.map_err(|error| errors::refused("save", 500, error.to_string()))? {
        Err(EngineError::Refused { .. }) => Ok(false),
        answer => answer,
    }
}
