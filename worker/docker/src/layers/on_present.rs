//! Creates an image from layers that the Engine has, and new layers on top.
//!
//! The archive has two descriptions of the image. overlay2 reads `manifest.json`, and the containerd store reads the
//! OCI layout. Neither opens the blob of a layer that it has, and both refuse a blob with a wrong digest.

use std::io::Cursor;

use bollard::models::ImageInspect;
use bytes::Bytes;
use longshore_engine::layers::{Digest, LayerReader, OrdinaryBase};
use longshore_engine::{EngineError, ImageId};
use serde_json::{Value, json};

use super::load::answered;
use super::next_load::NextLoad;
use super::request::{Archive, Request};
use crate::api::{Api, errors};
use crate::images::{exchanged, layered};

const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const CONFIG: &str = "application/vnd.oci.image.config.v1+json";
const LAYER: &str = "application/vnd.oci.image.layer.v1.tar";

/// The lower layers of a new image.
#[derive(Clone, Copy)]
pub(crate) struct Below<'a> {
    pub(crate) layers: usize,
    /// An image that keeps the blobs of the ordinary layers among them. The Engine must have this image.
    pub(crate) image: Option<&'a ImageId>,
}

/// The tar of a layer that the Engine lacks.
pub(crate) struct NewLayer {
    pub(crate) diff_id: Digest,
    pub(crate) bytes: u64,
    pub(crate) tar: LayerReader,
}

impl From<Bytes> for NewLayer {
    fn from(tar: Bytes) -> Self {
        Self { diff_id: Digest::of(&tar), bytes: tar.len() as u64, tar: Box::new(Cursor::new(tar)) }
    }
}

/// Loads `parent` with one more layer. The Engine cannot save the result, so it is marked like an image with exchanged
/// layers.
pub(crate) async fn load_above(
    api: &Api,
    next: &NextLoad,
    name: &str,
    parent: &ImageInspect,
    layer: NewLayer,
) -> Result<(), EngineError> {
    let unknown = || errors::refused("layers", 400, "the Engine does not list the image's layers".to_owned());
    let mut layers = layered::diff_ids(parent).filter(|layers| !layers.is_empty()).ok_or_else(unknown)?;
    let image_layers = layers.len();
    layers.push(layer.diff_id.clone());
    let id = parent.id.clone().map(ImageId);
    let mut settings = parent.config.clone().unwrap_or_default();
    // A user's image can have the label too. That does no harm as long as no exchanged layer counts as ordinary.
    if exchanged::base_of(Some(&settings)).is_none_or(|base| base.layers > image_layers) {
        exchanged::mark(&mut settings, &OrdinaryBase { id: id.clone(), layers: image_layers });
    }
    let config = layered::config(parent, &settings, &layers, &jiff::Timestamp::now().to_string());
    load_on_present(api, next, name, config, Below { layers: image_layers, image: id.as_ref() }, vec![layer]).await
}

/// Loads the image under `name`, which is a repository without a slash, and a tag.
pub(crate) async fn load_on_present(
    api: &Api,
    next: &NextLoad,
    name: &str,
    config: Bytes,
    below: Below<'_>,
    new: Vec<NewLayer>,
) -> Result<(), EngineError> {
    let Request { mut archive, answer } = next.request(api).await;
    let config = Blob::write(&mut archive, CONFIG, config).await;
    let empty_tar = Blob::write(&mut archive, LAYER, Bytes::from_static(&[0; 1024])).await;
    let mut files = vec![empty_tar.path; below.layers];
    // The containerd store needs some blob for each layer, or it hides the configuration. An image's id is the digest
    // of a blob there, which refers to all other blobs of that image. So they stay for as long as the new image does,
    // whoever removes the image below. A layer that outlived its blob would damage later pulls (moby#49784).
    let mut stand_in = empty_tar.descriptor;
    if let Some(ImageId(id)) = below.image {
        stand_in["digest"] = json!(id);
    }
    let mut layers = vec![stand_in; below.layers];
    for NewLayer { diff_id, bytes, tar } in new {
        let Blob { path, descriptor } = Blob::of(LAYER, &diff_id, bytes);
        archive.file_from(&path, bytes, tar).await?;
        files.push(path);
        layers.push(descriptor);
    }

    let manifest = json!({"schemaVersion": 2, "mediaType": MANIFEST, "config": config.descriptor, "layers": layers});
    let mut manifest = Blob::write(&mut archive, MANIFEST, manifest.to_string().into()).await.descriptor;
    manifest["annotations"] = json!({"io.containerd.image.name": format!("docker.io/library/{name}")});
    archive.file("oci-layout", json!({"imageLayoutVersion": "1.0.0"}).to_string().into()).await;
    archive.file("index.json", json!({"schemaVersion": 2, "manifests": [manifest]}).to_string().into()).await;
    archive.finish(&json!([{"Config": config.path, "RepoTags": [name], "Layers": files}])).await;
    answered(answer).await
}

/// A file of the archive, as each of the two descriptions refers to it.
struct Blob {
    path: String,
    descriptor: Value,
}

impl Blob {
    fn of(media_type: &str, digest: &Digest, bytes: u64) -> Self {
        let path = format!("blobs/sha256/{}", digest.hex());
        Self { path, descriptor: json!({"mediaType": media_type, "digest": digest, "size": bytes}) }
    }

    async fn write(archive: &mut Archive, media_type: &str, content: Bytes) -> Self {
        let blob = Self::of(media_type, &Digest::of(&content), content.len() as u64);
        archive.file(&blob.path, content).await;
        blob
    }
}
