//! Streams an archive into `docker load`. The archive names every layer, but the Engine opens only those that it
//! lacks. `manifest.json` comes last, so an archive that breaks off makes no image.

use std::pin::pin;
use std::time::Duration;

use bollard::query_parameters::ImportImageOptionsBuilder;
use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _};
use serde_json::json;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::saved;
use crate::engine::EngineError;
use crate::engine::docker::api::{Api, errors};
use crate::engine::docker::snapshots::Snapshots;
use crate::engine::layers::{LayerPiece, Load};
use crate::scratch::Section;

/// Includes the download: 100 GB at 30 MB a second.
const LOAD: Duration = Duration::from_hours(1);

/// One piece is sent while the next one waits.
const PIECES_MAX: usize = 2;

const BLOCK: u16 = 512;

pub(crate) async fn load(
    api: &Api,
    snapshots: &Snapshots,
    load: Load<'_>,
    pieces: mpsc::Receiver<LayerPiece>,
) -> Result<(), EngineError> {
    let copied = match &load.present.copy_from {
        Some(image) => saved::layers(api, image, load.scratch).await?,
        None => Vec::new(),
    };
    let replaced = api.inspect_image(load.snapshot.as_str()).await?.and_then(|image| image.id);
    let (out, body) = mpsc::channel(PIECES_MAX);
    let archive = Archive { out, padding: 0 };
    let loaded = tokio::try_join!(archive.write(load, copied, pieces), send(api, body));
    let made = api.inspect_image(load.snapshot.as_str()).await?.and_then(|image| image.id);
    // The containerd store names an image before it unpacks it, and keeps one from which no container can start.
    if loaded.is_err() && made != replaced {
        snapshots.remove(load.snapshot).await?;
    }
    loaded?;
    made.ok_or_else(|| errors::refused("load", 500, format!("{} is not here after it", load.snapshot)))?;
    if let Some(replaced) = replaced {
        snapshots.remove_if_unnamed(&replaced).await?;
    }
    Ok(())
}

async fn send(api: &Api, body: mpsc::Receiver<Bytes>) -> Result<(), EngineError> {
    let options = ImportImageOptionsBuilder::new().quiet(true).build();
    let body = ReceiverStream::new(body).map(Ok::<_, std::io::Error>);
    let loading = async {
        let mut progress = pin!(api.client().import_image_stream(options, body, None));
        let mut said = String::new();
        while let Some(line) = progress.try_next().await? {
            said.extend(line.stream);
        }
        Ok(said)
    };
    let said = api.limited("load", LOAD, loading).await?;
    // Newer Engines report this as progress.
    let failed = said.lines().find(|line| line.starts_with("Error unpacking"));
    failed.map_or(Ok(()), |line| Err(errors::refused("load", 500, line.to_owned())))
}

/// A tar that is being sent.
struct Archive {
    out: mpsc::Sender<Bytes>,
    /// What the current file lacks to a whole block.
    padding: usize,
}

impl Archive {
    async fn write(
        mut self,
        load: Load<'_>,
        copied: Vec<Section>,
        mut pieces: mpsc::Receiver<LayerPiece>,
    ) -> Result<(), EngineError> {
        let broken = |reason: String| errors::refused("load", 400, reason);
        let name = |index: usize| format!("{index}.tar");
        for (index, layer) in copied.into_iter().take(load.present.count).enumerate() {
            self.begin(&name(index), layer.len()).await;
            let mut chunks = layer.chunks();
            while let Some(chunk) = chunks.try_next().await.map_err(|error| broken(error.to_string()))? {
                self.put(chunk).await;
            }
        }
        let mut index = load.present.count;
        loop {
            match pieces.recv().await.ok_or_else(|| broken("the layers broke off".to_owned()))? {
                LayerPiece::Begin(bytes) => {
                    self.begin(&name(index), bytes).await;
                    index += 1;
                }
                LayerPiece::Data(bytes) => self.put(bytes).await,
                LayerPiece::End => break,
            }
        }
        let layers: Vec<_> = (0..load.layers.len()).map(name).collect();
        let manifest = json!([{"Config": "config.json", "RepoTags": [load.snapshot], "Layers": layers}]);
        for (name, content) in [("config.json", load.config.clone()), ("manifest.json", manifest.to_string().into())] {
            self.begin(name, content.len() as u64).await;
            self.put(content).await;
        }
        self.put(vec![0; self.padding + 2 * usize::from(BLOCK)].into()).await;
        Ok(())
    }

    async fn begin(&mut self, name: &str, bytes: u64) {
        let mut header = tar::Header::new_gnu();
        header.set_path(name).expect("INVARIANT: the names are short and relative");
        header.set_entry_type(tar::EntryType::Regular);
        header.set_mode(0o644);
        header.set_size(bytes);
        header.set_cksum();
        let mut piece = vec![0; self.padding];
        piece.extend_from_slice(header.as_bytes());
        self.put(piece.into()).await;
        self.padding = usize::try_from(bytes.wrapping_neg() % u64::from(BLOCK)).expect("less than a block");
    }

    async fn put(&self, bytes: Bytes) {
        // If the Engine has stopped reading, its answer says why.
        let _ = self.out.send(bytes).await;
    }
}
