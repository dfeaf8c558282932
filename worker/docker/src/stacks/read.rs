//! Describes a stack as an image, and reads its layers.

use longshore_engine::layers::{Digest, LayerFormat, LayerReader, Layered, OrdinaryBase};
use longshore_engine::{EngineError, ImageId};
use longshore_supervisor::overlay::Stack;

use crate::images::layered;
use crate::parts::Parts;
use crate::snapshots::{self, is_stack, reference_of};

/// Describes a stack as the image that has its layers' ids as diff ids. `None` if its base is gone.
pub(crate) async fn describe(parts: &Parts, stack: &Stack) -> Result<Option<Layered>, EngineError> {
    let Some(mut image) = parts.api.inspect_image(&stack.base.id).await? else { return Ok(None) };
    let layers = image.root_fs.get_or_insert_default().layers.get_or_insert_default();
    layers.extend(stack.layers.iter().map(|id| format!("sha256:{id}")));
    image.id = Some(reference_of(stack));
    image.created = jiff::Timestamp::from_millisecond(stack.made_ms.cast_signed()).ok().map(|at| at.to_string());
    let base = OrdinaryBase { id: Some(ImageId(stack.base.id.clone())), layers: stack.base.layers };
    Ok(layered::describe(image).map(|image| Layered { ordinary_base: Some(base), ..image }))
}

/// The layers of an image that are in the store, lowest first.
pub(crate) fn origins(image: &Layered) -> &[Digest] {
    let base = image.ordinary_base.as_ref().filter(|_| is_stack(&image.image.id.0));
    base.and_then(|base| image.layers.get(base.layers..)).unwrap_or_default()
}

pub(crate) async fn pack_layer(
    parts: &Parts,
    image: &Layered,
    index: usize,
    format: LayerFormat,
) -> Result<Option<LayerReader>, EngineError> {
    if index < image.layers.len() - origins(image).len() {
        return Ok(None);
    }
    pack(parts, &image.layers[index], format).await.map(Some)
}

pub(super) async fn pack(parts: &Parts, layer: &Digest, format: LayerFormat) -> Result<LayerReader, EngineError> {
    let id = layer.hex().to_owned();
    if format == LayerFormat::Tar {
        let id = id.clone();
        snapshots::check_holes(&parts.supervisors.in_store(|store| store.survey(id)).await?)?;
    }
    Ok(Box::new(parts.supervisors.in_store(move |store| store.pack(id, format)).await?))
}
