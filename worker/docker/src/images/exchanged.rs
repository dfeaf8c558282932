//! The labels that mark an image with exchanged layers. A commit passes them on, like the layers themselves.

use std::collections::HashMap;

use bollard::models::ImageConfig;
use longshore_engine::ImageId;
use longshore_engine::layers::OrdinaryBase;

pub(super) const LABEL: &str = "longshore.exchanged-above";

/// Marks an image that keeps the blobs of its ordinary base. The images of 0.4.0 do not.
pub(super) const KEEPS_BASE: &str = "longshore.keeps-base";

/// The ordinary image below an image's exchanged layers. `None` if it has no such layers.
pub(crate) fn base_of(config: Option<&ImageConfig>) -> Option<OrdinaryBase> {
    base_in(config?.labels.as_ref()?)
}

/// Like [`base_of`], for an image's labels.
pub(super) fn base_in(labels: &HashMap<String, String>) -> Option<OrdinaryBase> {
    let (layers, id) = labels.get(LABEL)?.split_once(' ')?;
    Some(OrdinaryBase { id: (!id.is_empty()).then(|| ImageId(id.to_owned())), layers: layers.parse().ok()? })
}

pub(crate) fn mark(config: &mut ImageConfig, base: &OrdinaryBase) {
    let id = base.id.as_ref().map_or("", |id| &id.0);
    let labels = config.labels.get_or_insert_default();
    labels.insert(LABEL.to_owned(), format!("{} {id}", base.layers));
    labels.insert(KEEPS_BASE.to_owned(), "true".to_owned());
}

pub(crate) fn unmarked(mut config: ImageConfig) -> ImageConfig {
    config.labels.take_if(|labels| {
        labels.remove(KEEPS_BASE);
        labels.remove(LABEL).is_some() && labels.is_empty()
    });
    config
}
