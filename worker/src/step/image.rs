//! Finds the image that a step starts from.

use longshore_engine::{Engine, EngineError, Image};
use longshore_protocol::outcome::InfraCause;
use longshore_protocol::{ImageHash, InfraStage, SnapshotId};

use super::task::End;
use crate::metrics::IMAGE_PULLS;
use crate::state::context::Context;

/// Pulls the image unless the Engine has it. P24: if the run has `pinned` a content, no other one will do.
pub(crate) async fn find<E: Engine>(
    context: &Context<E>,
    reference: &str,
    pinned: Option<ImageHash>,
) -> Result<Image, End> {
    let image = match pinned {
        Some(hash) => find_pinned(context, reference, hash).await,
        None => ensure(context, reference).await,
    };
    if let Ok(image) = &image {
        context.host_caches.note_image(image.hash);
    }
    let result = if image.is_ok() { "ok" } else { "failed" };
    metrics::counter!(IMAGE_PULLS, "result" => result).increment(1);
    image.map_err(|error| match error {
        EngineError::Unreachable { .. } => End::infra(InfraStage::Prepare, error.to_string()),
        error => End::infra(InfraStage::Prepare, InfraCause::ImageMissing.with(error)),
    })
}

/// Looks under both names before it pulls: an image that came from another host may be in no registry.
async fn find_pinned<E: Engine>(context: &Context<E>, reference: &str, hash: ImageHash) -> Result<Image, EngineError> {
    if let Some(image) = context.find_image(reference).await?.filter(|image| image.hash == hash) {
        return Ok(image);
    }
    if let Some(copy) = context.find_image(SnapshotId::of_image(hash).as_str()).await? {
        return Ok(Image { hash, ..copy });
    }
    let image = ensure(context, reference).await?;
    if image.hash != hash {
        let reason = format!("this Engine has {} under that name, and the run uses {hash}", image.hash);
        return Err(EngineError::NoImage { reference: reference.to_owned(), reason });
    }
    Ok(image)
}

pub(super) async fn ensure<E: Engine>(context: &Context<E>, reference: &str) -> Result<Image, EngineError> {
    let image = context.retrying("ensure_image", || context.engine.ensure_image(reference)).await?;
    context.note_pulls();
    context.host_caches.note_image(image.hash);
    Ok(image)
}
