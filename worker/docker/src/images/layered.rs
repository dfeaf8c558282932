//! Describes an image so that another Engine can make an equal one.

use bollard::models::ImageInspect;
use longshore_engine::layers::{Digest, Layered};
use serde_json::json;

use super::hash;
use super::reference::Reference;

/// Describes an image by its layers and configuration. The configuration is rebuilt from the inspect response, because
/// only a full `docker save` has the original. An image made from this description gets a different Docker image id,
/// but the same content [hash].
pub(super) fn describe(found: ImageInspect, reference: Option<&Reference>) -> Option<Layered> {
    let mut digests = found.repo_digests.iter().flatten().filter_map(|text| Reference::parse(text).ok());
    let digest = digests.find(|known| reference.is_some_and(|asked| asked.name() == known.name()));
    let digest = digest.map(|known| known.version().to_owned());
    let layers = found.root_fs.iter().flat_map(|root| root.layers.iter().flatten());
    let layers: Vec<Digest> = layers.map(|layer| layer.clone().try_into().ok()).collect::<Option<_>>()?;
    let created = found.created.as_deref().filter(|created| !created.is_empty()).unwrap_or("1970-01-01T00:00:00Z");
    let mut config = json!({
        "architecture": found.architecture,
        "os": found.os,
        "created": created,
        "config": found.config.clone().unwrap_or_default(),
        "rootfs": {"type": "layers", "diff_ids": layers},
        "history": vec![json!({"created": created}); layers.len()],
    });
    if let Some(variant) = &found.variant {
        config["variant"] = json!(variant);
    }
    config.sort_all_objects();
    Some(Layered { digest, image: hash::describe(found)?, layers, config: config.to_string().into() })
}
