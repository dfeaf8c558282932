//! Finds the image that a step starts from.

use longshore_protocol::{ImageHash, InfraStage};

use super::task::End;
use crate::engine::{Engine, Image};
use crate::metrics::IMAGE_PULLS;
use crate::state::context::Context;

/// Pulls the image unless the Engine has it.
pub(super) async fn find<E: Engine>(
    context: &Context<E>,
    reference: &str,
    _pinned: Option<ImageHash>,
) -> Result<Image, End> {
    let image = context.retrying("ensure_image", || context.engine.ensure_image(reference)).await;
    let result = if image.is_ok() { "ok" } else { "failed" };
    metrics::counter!(IMAGE_PULLS, "result" => result).increment(1);
    image.map_err(|error| End::infra(InfraStage::Prepare, error.to_string()))
}
