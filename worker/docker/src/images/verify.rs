//! Verifies new images after a power cut, which can leave damaged layers that no API call removes. While such layers
//! might exist, each new image is compared with its layers' tars before it is used. The containerd store keeps those
//! tars and syncs them. Other stores rebuild the tars, and fail if a file is wrong.

use std::collections::HashMap;
use std::io::{self, Read};
use std::path::{Component, Path, PathBuf};
use std::time::Duration;

use futures_util::StreamExt as _;
use longshore_engine::EngineError;
use longshore_protocol::process::{blocking, wall_ms};
use parking_lot::Mutex;

use super::saved;
use super::sync::sync_by_engine;
use super::unstarted::{read_tar, with_unstarted};
use crate::api::{Api, errors, uses_containerd_store};
use crate::notes::{Note, Topic};

/// How long containerd keeps the layers of a pull or load that never ended.
const LEASE: Duration = Duration::from_hours(24);

/// The Engine puts empty files at these paths of each container.
const ENGINES_OWN: [&str; 5] = [".dockerenv", "dev/console", "etc/hostname", "etc/hosts", "etc/resolv.conf"];

/// The hashes of regular files, by their paths without the leading `/`.
type Files = HashMap<PathBuf, blake3::Hash>;

/// Whether new images must be verified after a power cut. `Some` means that they must, and holds a directory for
/// temporary files.
#[derive(Default)]
pub(crate) struct Verification(Mutex<Option<PathBuf>>);

impl Verification {
    pub(crate) fn begin(&self, scratch: PathBuf) {
        *self.0.lock() = Some(scratch);
    }

    pub(crate) fn is_on(&self) -> bool {
        self.0.lock().is_some()
    }

    /// Returns the temporary directory for [`verify`] if new images must still be verified. This is called before a
    /// pull or load.
    pub(crate) async fn needed(&self, api: &Api) -> Result<Option<PathBuf>, EngineError> {
        if self.is_on() && Box::pin(are_orphans_gone(api)).await? {
            *self.0.lock() = None;
        }
        Ok(self.0.lock().clone())
    }
}

async fn are_orphans_gone(api: &Api) -> Result<bool, EngineError> {
    let mut notes = Note::list(api).await?;
    notes.retain(|note| matches!(note.topic, Topic::Orphans { .. }));
    for note in notes {
        let is_expired = Duration::from_millis(wall_ms().saturating_sub(note.at_ms)) > LEASE;
        if !is_expired || !uses_containerd_store(&api.info().await?) {
            return Ok(false);
        }
        // Sync through a temporary container, because removing a container makes containerd collect its garbage.
        sync_by_engine(api).await?;
        note.close(api).await;
    }
    Ok(true)
}

/// Checks that the files in a container of this image match the tars of the image's layers.
pub(crate) async fn verify(api: &Api, image: &str, scratch: &Path) -> Result<(), EngineError> {
    let mut expected = Files::new();
    for layer in saved::layers(api, image, scratch).await? {
        let add = move || {
            let added = add_files(expected, &mut saved::uncompressed(layer)?);
            added.map_err(|error| errors::refused("save", 500, error.to_string()))
        };
        expected = blocking(add).await?;
    }
    let export = |api: Api, container: String| {
        read_tar(api.client().export_container(&container).boxed(), |tar| add_files(Files::new(), tar))
    };
    let found = with_unstarted(api, image, Vec::new(), export).await?;
    let differs = |path: &&PathBuf| expected.get(*path).is_some_and(|hash| *hash != found[*path]);
    let of_image = found.keys().filter(|path| ENGINES_OWN.iter().all(|own| *path != Path::new(own)));
    let Some(path) = of_image.filter(differs).min() else { return Ok(()) };
    let reason = format!(
        "a power cut has damaged /{} in a layer that the Engine keeps for up to a day; to drop it now, delete the \
         expiring leases that `ctr --namespace moby leases list` shows on this host",
        path.display()
    );
    Err(EngineError::Unusable { reason })
}

/// Adds the hashes of a tar's files to `files`. Deletions can be ignored, because only the files that a container has
/// are compared.
fn add_files(mut files: Files, tar: &mut dyn Read) -> io::Result<Files> {
    let relative =
        |path: &Path| -> PathBuf { path.components().filter(|part| matches!(part, Component::Normal(_))).collect() };
    for entry in tar::Archive::new(tar).entries()? {
        let mut entry = entry?;
        let path = relative(&entry.path()?);
        let hash = match entry.header().entry_type() {
            tar::EntryType::Regular => Some(blake3::Hasher::new().update_reader(&mut entry)?.finalize()),
            tar::EntryType::Link => entry.link_name()?.and_then(|target| files.get(&relative(&target)).copied()),
            _ => None,
        };
        match hash {
            Some(hash) => files.insert(path, hash),
            None => files.remove(&path),
        };
    }
    Ok(files)
}
