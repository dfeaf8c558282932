//! Merges all source directories of a step into one file list, keyed by path in the container.

use std::collections::BTreeMap;
use std::path::Path;

use super::manifest::{Entry, Kind, MANIFEST_BYTES_MAX, Manifest, Name};
use crate::hashes::Blob;
use crate::job::Source;
use crate::process::blocking;

/// The merged source files of a step and its ancestors. Where paths overlap, a later source overwrites an earlier one.
#[derive(Debug, Default)]
pub struct Layout {
    /// The directory in the container that each source is copied to.
    pub(super) targets: Vec<Name>,
    pub(super) entries: BTreeMap<Name, Placed>,
}

#[derive(Debug)]
pub(super) struct Placed {
    /// The index of the last source that has this path.
    pub(super) source: usize,
    pub(super) entry: Entry,
}

impl Layout {
    /// Loads the manifests of these sources with `read`, which returns a blob's content. The error is a human-readable
    /// message.
    pub async fn load<F>(sources: &[Source], read: impl Fn(Blob) -> F) -> Result<Self, String>
    where
        F: Future<Output = Result<Vec<u8>, String>>,
    {
        let too_large = || "the sources have too many files".to_owned();
        let mut layout = Self::default();
        let mut room = MANIFEST_BYTES_MAX;
        for source in sources {
            let mut blobs = vec![source.manifest.clone().ok_or("the sources have no manifest")?];
            blobs.extend(source.deltas.iter().map(|delta| delta.manifest.clone()));
            let mut manifest = Manifest::default();
            for blob in blobs {
                room = room.checked_sub(blob.1).ok_or_else(too_large)?;
                let bytes = read(blob).await?;
                let applied = blocking(move || {
                    manifest.apply(&Manifest::decode(&bytes)?);
                    Some(manifest)
                });
                manifest = applied.await.ok_or("a manifest of the sources is damaged")?;
            }
            let target = source.target.clone();
            room = room.checked_sub(target.len() as u64 * manifest.0.len() as u64).ok_or_else(too_large)?;
            layout = blocking(move || layout.with(&target, &manifest)).await;
        }
        Ok(layout)
    }

    /// The entry that the sources have at a path in the container.
    pub fn entry(&self, name: &[u8]) -> Option<&Entry> {
        self.entries.get(name).map(|placed| &placed.entry)
    }

    /// The paths of the regular files.
    pub fn files(&self) -> impl Iterator<Item = &Name> {
        self.entries.iter().filter(|(_, placed)| placed.entry.kind == Kind::File).map(|(name, _)| name)
    }

    /// Adds one more source.
    #[must_use]
    pub fn with(mut self, target: &str, manifest: &Manifest) -> Self {
        let source = self.targets.len();
        self.targets.push(name_in_container(target, b""));
        for (name, entry) in &manifest.0 {
            self.entries.insert(name_in_container(target, name), Placed { source, entry: *entry });
        }
        self
    }
}

/// The path of a source's entry in the container, without the leading `/`.
pub fn name_in_container(target: &str, name: &[u8]) -> Name {
    let parts = target.split('/').map(str::as_bytes).chain([name]);
    parts.filter(|part| !matches!(*part, b"" | b".")).collect::<Vec<_>>().join(&b'/')
}

/// Whether two absolute paths are equal, or one is below the other.
pub fn targets_overlap(one: &str, other: &str) -> bool {
    Path::new(one).starts_with(other) || Path::new(other).starts_with(one)
}
