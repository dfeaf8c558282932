//! Finds the image that a step starts from.

use longshore_engine::{Engine, EngineError, Image};
use longshore_protocol::outcome::InfraCause;
use longshore_protocol::pull::{ImageRules, PinnedImage};
use longshore_protocol::{ImageHash, InfraStage};

use super::task::End;
use crate::metrics::IMAGE_PULLS;
use crate::state::images::RunImages;

/// Finds the step's image, and pulls it if the run's pull policy requires that. P24: if `pinned` is set, only an image
/// with that content hash is accepted.
pub(crate) async fn find<E: Engine>(
    mut images: RunImages<'_, E>,
    reference: &str,
    pinned: Option<ImageHash>,
) -> Result<Image, End> {
    // Add the pinned content hash to the rules if they have no entry for this image. Debug sessions and older
    // coordinators send only that hash.
    if let Some(image) = pinned {
        images.rules.pinned.entry(reference.to_owned()).or_insert(PinnedImage { image, digest: None, id: None });
    }
    let image = images.get(reference).await.map(|found| found.image);
    let result = if image.is_ok() { "ok" } else { "failed" };
    metrics::counter!(IMAGE_PULLS, "result" => result).increment(1);
    if image.is_ok() {
        check_resolved(&images.rules, reference)?;
    }
    image.map_err(|error| match error {
        EngineError::Unreachable { .. } | EngineError::RateLimited { .. } => End::unprepared(error),
        error => End::infra(InfraStage::Prepare, InfraCause::ImageMissing.with(error)),
    })
}

/// P24: fails if this Engine has an image that was missing when the run pinned its images. Using the image is unsafe,
/// because other hosts may have different content under the same name.
pub(super) fn check_resolved(rules: &ImageRules, name: &str) -> Result<(), End> {
    if !rules.unresolved.contains(name) {
        return Ok(());
    }
    Err(End::infra(InfraStage::Prepare, InfraCause::ImageDiffers.with(has_appeared(name))))
}

/// The error message for an image that exists now, but was missing when the run pinned its images.
pub(super) fn has_appeared(name: &str) -> String {
    format!("image {name}: it was missing when the run asked for it, and is here now; a retry asks again")
}
