//! The OCI manifests of pushed snapshots. Longshore's own additional fields are stored in annotations.

use bytes::Bytes;
use longshore_engine::layers::{Digest, LayerFormat};
use longshore_protocol::{BlobHash, SnapshotId};
use serde::{Deserialize, Serialize};

use crate::remote::registry::MANIFEST_TYPE;

pub(super) const CONFIG_TYPE: &str = "application/vnd.oci.image.config.v1+json";
pub(super) const LAYER_TYPE: &str = "application/vnd.oci.image.layer.v1.tar+gzip";
pub(super) const DUMP_TYPE: &str = "application/vnd.longshore.layer.v1.dump+zstd";

/// The OCI manifest of a pushed snapshot.
#[derive(Debug, Deserialize)]
pub(super) struct Manifest {
    pub(super) config: Descriptor,
    /// The layers, lowest first. In the blob store, the base image's layers may be left out, but the configuration
    /// lists all layers.
    pub(super) layers: Vec<Descriptor>,
}

impl Manifest {
    /// Encodes the manifest as JSON. It includes the snapshot's name, so that deleting it never deletes the manifest of
    /// another snapshot with the same content.
    pub(super) fn encode(&self, snapshot: Option<&SnapshotId>) -> Bytes {
        let mut manifest = serde_json::json!({
            "schemaVersion": 2,
            "mediaType": MANIFEST_TYPE,
            "config": self.config,
            "layers": self.layers,
        });
        if let Some(snapshot) = snapshot {
            manifest["annotations"] = serde_json::json!({"longshore.snapshot": snapshot});
        }
        manifest.to_string().into()
    }
}

/// A layer as other hosts get it.
#[derive(Clone, Debug)]
pub(super) struct PackedLayer {
    /// The digest of a tar, or the origin of a dump.
    pub(super) diff_id: Digest,
    pub(super) blob: Descriptor,
}

/// The OCI descriptor of a blob.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Descriptor {
    pub(super) media_type: String,
    /// A dump never goes to a registry, so it is not hashed with SHA-256. It has its layer's origin here.
    pub(super) digest: Digest,
    pub(super) size: u64,
    pub(super) annotations: Annotations,
}

impl Descriptor {
    pub(super) fn format(&self) -> LayerFormat {
        if self.media_type == DUMP_TYPE { LayerFormat::Dump } else { LayerFormat::Tar }
    }

    /// Describes an uncompressed blob.
    pub(super) fn of(media_type: &str, bytes: &[u8]) -> Self {
        let size = bytes.len() as u64;
        let annotations = Annotations { blake3: BlobHash::of(bytes), unpacked: size };
        Self { media_type: media_type.to_owned(), digest: Digest::of(bytes), size, annotations }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Annotations {
    /// The blob's BLAKE3 hash, which is its name in the blob store. Downloads from a registry are also checked against
    /// this hash, which is faster to compute than the SHA-256 digest.
    #[serde(rename = "longshore.blake3")]
    pub(super) blake3: BlobHash,
    /// The blob's uncompressed size, which a streamed archive must state in advance.
    #[serde(rename = "longshore.unpacked-size", with = "as_text")]
    pub(super) unpacked: u64,
}

/// The diff ids in an image's configuration.
pub(super) fn diff_ids(config: &[u8]) -> serde_json::Result<Vec<Digest>> {
    Vec::deserialize(&serde_json::from_slice::<serde_json::Value>(config)?["rootfs"]["diff_ids"])
}

/// Serializes a number as text, because OCI annotations must be strings.
mod as_text {
    use serde::{Deserialize as _, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(number: &impl std::fmt::Display, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(number)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
        String::deserialize(from)?.parse().map_err(serde::de::Error::custom)
    }
}
