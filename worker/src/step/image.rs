//! Finds the image that a step starts from.

use longshore_engine::{Engine, EngineError, Image};
use longshore_protocol::outcome::InfraCause;
use longshore_protocol::pull::PinnedImage;
use longshore_protocol::{ImageHash, InfraStage};

use super::task::End;
use crate::metrics::IMAGE_PULLS;
use crate::state::images::RunImages;

/// Pulls the image if the run's rules demand it. P24: if the run has `pinned` a content, no other one will do.
pub(crate) async fn find<E: Engine>(
    mut images: RunImages<'_, E>,
    reference: &str,
    pinned: Option<ImageHash>,
) -> Result<Image, End> {
    // Debug sessions and older coordinators give only the hash.
    if let Some(image) = pinned {
        images.rules.pinned.entry(reference.to_owned()).or_insert(PinnedImage { image, digest: None, id: None });
    }
    let image = images.get_exact(reference).await;
    let result = if image.is_ok() { "ok" } else { "failed" };
    metrics::counter!(IMAGE_PULLS, "result" => result).increment(1);
    image.map_err(|error| match error {
        EngineError::Unreachable { .. } | EngineError::RateLimited { .. } => End::unprepared(error),
        error => End::infra(InfraStage::Prepare, InfraCause::ImageMissing.with(error)),
    })
}
