//! Finds and reads the directories of an image that has exchanged layers.

use std::path::PathBuf;

use longshore_engine::EngineError;
use longshore_engine::layers::{Digest, LayerFormat, LayerReader, Layered};
use longshore_supervisor::overlay::{Located, Survey};

use super::trial;
use crate::parts::Parts;
use crate::snapshots;

/// The directory of one layer.
pub(super) struct Directory {
    home: PathBuf,
    located: Located,
}

impl Directory {
    /// Returns an entry for each layer of an image. It is `None` if this worker cannot find or read the layer.
    pub(super) async fn all_of(parts: &Parts, image: &Layered) -> Result<Vec<Option<Self>>, EngineError> {
        let Ok(home) = trial::verdict(parts).await? else { return Ok(image.layers.iter().map(|_| None).collect()) };
        let searched = home.clone();
        let diff_ids = image.layers.iter().map(Digest::to_string).collect();
        let layers = parts.supervisors.in_layers(&home, |store| store.locate(searched, diff_ids)).await?;
        Ok(layers.into_iter().map(|located| Some(Self { home: home.clone(), located: located? })).collect())
    }

    pub(super) async fn pack(&self, parts: &Parts, format: LayerFormat) -> Result<LayerReader, EngineError> {
        if format == LayerFormat::Tar {
            snapshots::check_holes(&self.survey(parts).await?)?;
        }
        let layer = self.located.directory.clone();
        Ok(Box::new(parts.supervisors.in_layers(&self.home, move |store| store.pack(layer, format)).await?))
    }

    async fn survey(&self, parts: &Parts) -> Result<Survey, EngineError> {
        let layer = self.located.directory.clone();
        parts.supervisors.in_layers(&self.home, |store| store.survey(layer)?.wait()).await
    }
}

pub(crate) async fn pack_layer(
    parts: &Parts,
    image: &Layered,
    index: usize,
    format: LayerFormat,
) -> Result<Option<LayerReader>, EngineError> {
    let Some(directory) = Directory::all_of(parts, image).await?.swap_remove(index) else { return Ok(None) };
    directory.pack(parts, format).await.map(Some)
}

pub(crate) async fn origins(parts: &Parts, image: &Layered) -> Result<Vec<Digest>, EngineError> {
    let from_top = Directory::all_of(parts, image).await?.into_iter().rev();
    let mut origins: Vec<Digest> = from_top.map_while(|layer| layer?.located.origin?.try_into().ok()).collect();
    origins.reverse();
    Ok(origins)
}

/// The size of an image's top layer, if that is an exchanged one. The Engine reports the size of its placeholder.
pub(super) async fn top_layer_bytes(parts: &Parts, image: &str) -> Option<u64> {
    let image = parts.images.find(image).await.ok()??;
    let top = Directory::all_of(parts, &image).await.ok()?.pop()??;
    Some(top.survey(parts).await.ok()?.stored_bytes)
}
