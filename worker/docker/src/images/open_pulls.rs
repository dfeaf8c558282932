//! A pull names its image before the files are on the disk. So the worker notes each pull first, and its next incarnation
//! removes the image of a pull that was not synced: a power cut may have emptied its files.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use bollard::query_parameters::RemoveImageOptions;
use longshore_engine::EngineError;
use longshore_protocol::process::blocking;
use uuid::Uuid;

use crate::api::{Api, QUESTION, errors};

/// A directory with a file for each open pull: the reference, a space, and the id of the image that it named before.
#[derive(Default)]
pub(crate) struct OpenPulls(OnceLock<PathBuf>);

/// The file of one pull. A program that is no worker has none.
pub(super) struct OpenPull(Option<PathBuf>);

impl OpenPulls {
    /// Removes the images of the last incarnation's open pulls. Only the first call counts.
    pub(crate) async fn recover(&self, api: &Api, dir: PathBuf) -> Result<(), EngineError> {
        if self.0.get().is_some() {
            return Ok(());
        }
        let listed = dir.clone();
        for (file, text) in blocking(move || read_all(&listed)).await {
            if let Some((reference, before)) = text.split_once(' ') {
                remove_if_new(api, reference, before).await?;
            }
            OpenPull(Some(file)).close().await;
        }
        self.0.get_or_init(|| dir);
        Ok(())
    }

    /// Returns when the note is on the disk.
    pub(super) async fn open(&self, reference: &str, id_before: &str) -> Result<OpenPull, EngineError> {
        let Some(dir) = self.0.get().cloned() else { return Ok(OpenPull(None)) };
        let text = format!("{reference} {id_before}");
        let write = move || {
            let file = dir.join(Uuid::new_v4().to_string());
            fs::create_dir_all(&dir)?;
            fs::write(&file, text)?;
            file.ancestors().take(3).try_for_each(|path| File::open(path)?.sync_all())?;
            io::Result::Ok(OpenPull(Some(file)))
        };
        blocking(write).await.map_err(|error| errors::refused("pull", 500, format!("cannot note the pull: {error}")))
    }
}

impl OpenPull {
    /// The pull has brought no new image, or that image is synced.
    pub(super) async fn close(self) {
        let Some(file) = self.0 else { return };
        if let Err(error) = blocking(move || fs::remove_file(file)).await {
            tracing::warn!(%error, "the note of a pull stays, so the worker's next start pulls that image again");
        }
    }
}

fn read_all(dir: &Path) -> Vec<(PathBuf, String)> {
    let files = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    files.map(|file| (file.clone(), fs::read_to_string(file).unwrap_or_default())).collect()
}

async fn remove_if_new(api: &Api, reference: &str, id_before: &str) -> Result<(), EngineError> {
    // The Engine may fail to inspect a damaged image.
    if api.inspect_image(reference).await.is_ok_and(|found| found.and_then(|it| it.id).is_none_or(|id| id == id_before))
    {
        return Ok(());
    }
    match api.limited("remove", QUESTION, api.client().remove_image(reference, None::<RemoveImageOptions>, None)).await
    {
        Ok(_) => tracing::info!(reference, "removed the image of an interrupted pull"),
        // Usually a container uses it, whose creation has synced the disk.
        Err(error @ EngineError::Refused { .. }) => {
            tracing::warn!(reference, %error, "the image of an interrupted pull stays");
        }
        Err(error) => return Err(error),
    }
    Ok(())
}
