//! Finds some blobs without listing all of them, so that the work of a cleanup does not grow with the blob store.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::{fs, io};

use futures_util::TryStreamExt as _;
use longshore_protocol::BlobHash;
use longshore_protocol::files::unless_missing;
use longshore_protocol::process::blocking;

use super::{BlobError, Blobs, Listed, StoredBlob, dir};

/// A blob that exists, or of which at least a tenant's mark is left.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundBlob {
    /// The blob.
    pub blob: StoredBlob,
    /// When the blob was last uploaded or renewed, in milliseconds since the Unix epoch.
    pub uploaded_at_ms: u64,
    /// Whether only marks are left.
    pub is_gone: bool,
}

impl Blobs {
    /// The folders that may hold blobs. A blob's folder is the first byte of its hash.
    pub async fn folders(&self) -> Result<BTreeSet<u8>, BlobError> {
        let dir = self.dir.clone();
        let mut folders = blocking(move || folders_in(&dir)).await?;
        if let Some(bucket) = &self.bucket {
            folders.extend(bucket.folders().await?);
        }
        Ok(folders)
    }

    /// The blobs in one of the [`folders`](Self::folders).
    pub async fn in_folder(&self, folder: u8) -> Result<Vec<FoundBlob>, BlobError> {
        let path = self.dir.join(format!("{folder:02x}"));
        let mut files = blocking(move || files_in(&path)).await?;
        if let Some(bucket) = &self.bucket {
            files.extend(bucket.list_folder(folder).try_collect::<Vec<_>>().await?);
        }
        Ok(blobs_of(files))
    }

    /// Looks up one blob. Only a listing finds the marks of its tenants, so the result has none.
    pub async fn find(&self, hash: &BlobHash) -> Result<Option<FoundBlob>, BlobError> {
        let mut files = Vec::from_iter(self.in_dir(hash, file_of).await?);
        if let Some(bucket) = &self.bucket {
            files.extend(bucket.objects_of(hash).await?);
        }
        Ok(blobs_of(files).pop())
    }
}

/// The number of the folder with this name, or `None` if that folder holds no blobs.
pub(super) fn number_of(name: &str) -> Option<u8> {
    u8::from_str_radix(name, 16).ok().filter(|_| name.len() == 2)
}

fn folders_in(dir: &Path) -> io::Result<BTreeSet<u8>> {
    let entries = unless_missing(fs::read_dir(dir))?.into_iter().flatten();
    entries.filter_map(|entry| entry.map(|entry| number_of(entry.file_name().to_str()?)).transpose()).collect()
}

fn files_in(folder: &Path) -> io::Result<Vec<Listed>> {
    let entries = unless_missing(fs::read_dir(folder))?.into_iter().flatten();
    entries.filter_map(|entry| entry.and_then(|entry| dir::listed(&entry)).transpose()).collect()
}

fn file_of(dir: &Path, hash: &BlobHash) -> io::Result<Option<Listed>> {
    let Some(file) = dir::open(dir, hash)? else { return Ok(None) };
    let metadata = file.metadata()?;
    Ok(Listed::of(hash.as_str(), metadata.len(), dir::modified_ms(&metadata)?))
}

/// Groups files by the blob that they belong to.
fn blobs_of(files: Vec<Listed>) -> Vec<FoundBlob> {
    let mut blobs = BTreeMap::new();
    for Listed { hash, bytes, uploaded_at_ms, tenant } in files {
        let blob = StoredBlob { hash: hash.clone(), bytes, tenants: Vec::new() };
        let found = blobs.entry(hash).or_insert(FoundBlob { blob, uploaded_at_ms, is_gone: true });
        found.blob.bytes = found.blob.bytes.max(bytes);
        found.uploaded_at_ms = found.uploaded_at_ms.max(uploaded_at_ms);
        found.is_gone &= tenant.is_some();
        found.blob.tenants.extend(tenant);
    }
    blobs.into_values().collect()
}
