//! Finds the image that a step starts from.

use longshore_engine::{Engine, EngineError, Image};
use longshore_protocol::outcome::InfraCause;
use longshore_protocol::pull::{ImageRules, PinnedImage};
use longshore_protocol::{ImageHash, InfraStage};

use super::task::End;
use crate::metrics::IMAGE_PULLS;
use crate::state::images::RunImages;

/// Pulls the image if the run's rules demand it. P24: if the run has `pinned` the image's content, no other content is
/// accepted.
pub(crate) async fn find<E: Engine>(
    mut images: RunImages<'_, E>,
    reference: &str,
    pinned: Option<ImageHash>,
) -> Result<Image, End> {
    // Pin the image by its hash alone if the rules lack it, because debug sessions and older coordinators give only the
    // hash.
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

/// P24: fails if the run could not resolve an image that this Engine has. Other hosts may have different content under
/// that name.
pub(super) fn check_resolved(rules: &ImageRules, name: &str) -> Result<(), End> {
    if !rules.unresolved.contains(name) {
        return Ok(());
    }
    Err(End::infra(InfraStage::Prepare, InfraCause::ImageDiffers.with(has_appeared(name))))
}

/// The message for an attempt that found an image which its run had failed to resolve.
pub(super) fn has_appeared(name: &str) -> String {
    format!("image {name}: it was missing when the run asked for it, and is here now; a retry asks again")
}
