//! Describes an image so that another Engine can make an equal one.

use bollard::models::{ImageConfig, ImageInspect};
use bytes::Bytes;
use longshore_engine::layers::{Digest, Layered};
use serde_json::json;

use super::reference::Reference;
use super::{exchanged, hash};

/// Describes an image by its layers and configuration. The configuration is rebuilt from the inspect response, because
/// only a full `docker save` has the original. An image made from this description gets a different Docker image id,
/// but the same content [hash].
pub(crate) fn describe(found: ImageInspect) -> Option<Layered> {
    describe_as(found, None)
}

/// Like [`describe`], with the image's digest in the repository of `reference`.
pub(super) fn describe_as(found: ImageInspect, reference: Option<&Reference>) -> Option<Layered> {
    let mut digests = found.repo_digests.iter().flatten().filter_map(|text| Reference::parse(text).ok());
    let digest = digests.find(|known| reference.is_some_and(|asked| asked.name() == known.name()));
    let digest = digest.map(|known| known.version().to_owned());
    let layers = diff_ids(&found)?;
    let created = found.created.as_deref().filter(|created| !created.is_empty()).unwrap_or("1970-01-01T00:00:00Z");
    let config = config(&found, &exchanged::unmarked(found.config.clone().unwrap_or_default()), &layers, created);
    let ordinary_base = exchanged::base_of(found.config.as_ref());
    Some(Layered { digest, image: hash::describe(found)?, layers, config, ordinary_base })
}

pub(crate) fn diff_ids(found: &ImageInspect) -> Option<Vec<Digest>> {
    let layers = found.root_fs.iter().flat_map(|root| root.layers.iter().flatten());
    layers.map(|layer| layer.clone().try_into().ok()).collect()
}

/// The OCI configuration of an image for the platform of `found`.
fn config(found: &ImageInspect, settings: &ImageConfig, layers: &[Digest], created: &str) -> Bytes {
    let mut config = json!({
        "architecture": found.architecture,
        "os": found.os,
        "created": created,
        "config": settings,
        "rootfs": {"type": "layers", "diff_ids": layers},
        "history": vec![json!({"created": created}); layers.len()],
    });
    if let Some(variant) = &found.variant {
        config["variant"] = json!(variant);
    }
    config.sort_all_objects();
    config.to_string().into()
}
