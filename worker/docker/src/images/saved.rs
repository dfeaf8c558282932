//! Finds an image's layers in the archive that `docker save` writes. Both the legacy format and the OCI format list the
//! layers in `manifest.json`. That file comes last, so the archive is first saved to a temporary file.

use std::collections::BTreeMap;
use std::io::{self, BufReader, Read as _, Seek as _};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use bollard::query_parameters::ExportImageOptions;
use flate2::read::MultiGzDecoder;
use futures_util::StreamExt as _;
use longshore_engine::EngineError;
use longshore_engine::layers::LayerReader;
use longshore_engine::scratch::{CHUNK_BYTES, Section};
use longshore_protocol::process::blocking;
use serde::Deserialize;

use crate::api::Api;

/// How long to wait for the next bytes of `docker save`. The Engine copies the whole image before it sends anything,
/// and this timeout allows for 100 GB at 70 MB a second.
const SILENCE: Duration = Duration::from_mins(30);

/// The layers of an image, lowest first. The containerd store keeps them compressed.
pub(crate) async fn layers(api: &Api, image: &str, scratch: &Path) -> Result<Vec<Section>, EngineError> {
    let dir = scratch.to_owned();
    let mut archive = blocking(move || Section::temporary(&dir)).await.map_err(failed)?;
    let mut pieces = pin!(api.client().export_image(&api.exact(image), None::<ExportImageOptions>));
    let mut chunk = Vec::new();
    while let Some(piece) = api.limited("save", SILENCE, async { pieces.next().await.transpose() }).await? {
        chunk.extend_from_slice(&piece);
        if chunk.len() >= CHUNK_BYTES {
            let full = std::mem::take(&mut chunk);
            archive = blocking(move || archive.append(&full).map(|()| archive)).await.map_err(failed)?;
        }
    }
    blocking(move || archive.append(&chunk).and_then(|()| find_layers(&archive))).await.map_err(failed)
}

/// Returns a reader for a layer's tar, which decompresses the layer if necessary. Does blocking I/O.
pub(crate) fn uncompressed(layer: Section) -> Result<LayerReader, EngineError> {
    let mut magic = Vec::new();
    layer.clone().take(4).read_to_end(&mut magic).map_err(failed)?;
    Ok(match magic[..] {
        [0x1f, 0x8b, ..] => Box::new(MultiGzDecoder::new(layer)),
        [0x28, 0xb5, 0x2f, 0xfd] => Box::new(zstd::Decoder::new(layer).map_err(failed)?),
        _ => Box::new(layer),
    })
}

/// Whether a small archive lists layers that it does not have.
pub(super) fn lacks_layers(archive: &[u8]) -> io::Result<bool> {
    let mut paths = Vec::new();
    let mut images: Vec<Listed> = Vec::new();
    for entry in tar::Archive::new(archive).entries()? {
        let entry = entry?;
        let path = entry.path()?.into_owned();
        if path == Path::new("manifest.json") {
            images = serde_json::from_reader(entry)?;
        }
        paths.push(path);
    }
    Ok(images.iter().flat_map(|image| image.layers.iter().flatten()).any(|layer| !paths.contains(layer)))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Listed {
    layers: Option<Vec<PathBuf>>,
}

fn find_layers(archive: &Section) -> io::Result<Vec<Section>> {
    let mut files = BTreeMap::new();
    let mut links = BTreeMap::new();
    archive.file().rewind()?;
    for entry in tar::Archive::new(archive.file()).entries_with_seek()? {
        let entry = entry?;
        let path = entry.path()?.into_owned();
        if let Some(to) = entry.link_name()? {
            // The legacy layout writes a repeated layer as a link to `../<id>/layer.tar`.
            links.insert(path, to.strip_prefix("..").unwrap_or(&to).to_owned());
        } else {
            files.insert(path, archive.at(entry.raw_file_position(), entry.size()));
        }
    }
    let find = |path: &PathBuf| {
        let found = files.get(links.get(path).unwrap_or(path)).cloned();
        found.ok_or_else(|| io::Error::other(format!("the archive lacks {}", path.display())))
    };
    let images: Vec<Listed> = serde_json::from_reader(BufReader::new(find(&"manifest.json".into())?))?;
    let image = images.first().ok_or_else(|| io::Error::other("the archive has no image"))?;
    image.layers.iter().flatten().map(find).collect()
}

#[expect(clippy::needless_pass_by_value, reason = "what `map_err` wants")]
fn failed(error: io::Error) -> EngineError {
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            EngineError::Unusable { reason: format!("the worker's disk has no room for the saved image: {error}") }
        }
        _ => EngineError::Refused { operation: "save", status: 500, reason: error.to_string() },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn layers_are_found_in_both_layouts_and_every_compression() {
        let mut gzip = Vec::new();
        flate2::read::GzEncoder::new(&b"gzip"[..], flate2::Compression::fast()).read_to_end(&mut gzip).unwrap();
        let manifest = br#"[{"Layers": ["b/layer.tar", "blobs/sha256/2", "blobs/sha256/1", "a/layer.tar"]}]"#;
        let mut tar = tar::Builder::new(Vec::new());
        let mut link = tar::Header::new_gnu();
        link.set_entry_type(tar::EntryType::Symlink);
        link.set_size(0);
        tar.append_link(&mut link, "a/layer.tar", "../b/layer.tar").unwrap();
        for (path, content) in [
            ("b/layer.tar", b"plain".to_vec()),
            ("blobs/sha256/1", gzip),
            ("blobs/sha256/2", zstd::encode_all(&b"zstd"[..], 1).unwrap()),
            ("manifest.json", manifest.to_vec()),
        ] {
            let mut header = tar::Header::new_gnu();
            header.set_size(content.len() as u64);
            tar.append_data(&mut header, path, &content[..]).unwrap();
        }
        let mut archive = Section::temporary(&std::env::temp_dir()).unwrap();
        archive.append(&tar.into_inner().unwrap()).unwrap();
        let read = |layer| io::read_to_string(uncompressed(layer).unwrap()).unwrap();
        let layers: Vec<_> = find_layers(&archive).unwrap().into_iter().map(read).collect();
        assert_eq!(layers, ["plain", "zstd", "gzip", "plain"]);
    }
}
