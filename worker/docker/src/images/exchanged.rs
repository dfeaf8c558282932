//! The label that marks an image with exchanged layers. A commit passes it on, like the layers themselves.

use bollard::models::ImageConfig;
use longshore_engine::ImageId;
use longshore_engine::layers::OrdinaryBase;

const LABEL: &str = "longshore.exchanged-above";

/// The ordinary image below an image's exchanged layers. `None` if it has no such layers.
pub(crate) fn base_of(config: Option<&ImageConfig>) -> Option<OrdinaryBase> {
    let (layers, id) = config?.labels.as_ref()?.get(LABEL)?.split_once(' ')?;
    Some(OrdinaryBase { id: (!id.is_empty()).then(|| ImageId(id.to_owned())), layers: layers.parse().ok()? })
}

pub(crate) fn mark(config: &mut ImageConfig, base: &OrdinaryBase) {
    let id = base.id.as_ref().map_or("", |id| &id.0);
    config.labels.get_or_insert_default().insert(LABEL.to_owned(), format!("{} {id}", base.layers));
}

pub(crate) fn unmarked(mut config: ImageConfig) -> ImageConfig {
    config.labels.take_if(|labels| labels.remove(LABEL).is_some() && labels.is_empty());
    config
}
