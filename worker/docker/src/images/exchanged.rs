//! The labels of an image with *exchanged* layers, which 0.4.0 has put into the Engine's directories under false ids. The
//! Engine can run such an image, but not save it. A commit passes the labels on, like the layers themselves.

use std::collections::HashMap;

use bollard::models::ImageConfig;
use longshore_engine::ImageId;
use longshore_engine::layers::OrdinaryBase;

pub(super) const LABEL: &str = "longshore.exchanged-above";

/// The ordinary image below an image's exchanged layers. `None` if it has no such layers.
pub(crate) fn base_of(config: Option<&ImageConfig>) -> Option<OrdinaryBase> {
    base_in(config?.labels.as_ref()?)
}

/// Like [`base_of`], for an image's labels.
pub(super) fn base_in(labels: &HashMap<String, String>) -> Option<OrdinaryBase> {
    let (layers, id) = labels.get(LABEL)?.split_once(' ')?;
    Some(OrdinaryBase { id: (!id.is_empty()).then(|| ImageId(id.to_owned())), layers: layers.parse().ok()? })
}

pub(crate) fn unmarked(mut config: ImageConfig) -> ImageConfig {
    config.labels.take_if(|labels| labels.remove(LABEL).is_some() && labels.is_empty());
    config
}
