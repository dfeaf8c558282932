//! A cache of downloaded sources on the worker's disk, in files named by their hash. A file's modification time records
//! its last use. There is no separate index, so any file may be deleted at any time.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::TryStreamExt as _;
use longshore_engine::layers::DiskUsage;
use longshore_engine::locks::Locks;
use longshore_engine::scratch::Section;
use longshore_protocol::BlobHash;
use longshore_protocol::job::Source;
use longshore_protocol::process::{blocking, wall_ms};

use crate::metrics::{SOURCE_BYTES, SOURCES};
use crate::remote::dir::open_intact;
use crate::remote::store::BlobStore;
use crate::remote::{Download, RemoteError};

/// The maximum number of cached blobs. Each download lists the directory, which takes a few milliseconds with this many
/// files.
const FILES_MAX: usize = 4096;

pub(super) struct Cache {
    dir: PathBuf,
    bytes_max: u64,
    downloading: Locks<BlobHash>,
}

impl Cache {
    pub(super) fn new(dir: PathBuf, bytes_max: u64) -> Self {
        Self { dir, bytes_max, downloading: Locks::default() }
    }

    /// Removes the partial downloads that a killed worker left behind, and any blobs over the limit. Call before the
    /// first download.
    pub(super) async fn clean(&self) {
        let dir = self.dir.clone();
        let bytes_max = self.bytes_max;
        blocking(move || {
            for entry in fs::read_dir(&dir).into_iter().flatten().flatten().filter(|entry| !is_blob(entry)) {
                drop(fs::remove_file(entry.path()));
            }
            trim(&dir, bytes_max);
        })
        .await;
    }

    /// Opens a source's file, downloading it first if it is not cached. Returns `None` if the file cannot be cached.
    pub(super) async fn open(&self, store: &BlobStore, source: &Source) -> Result<Option<Section>, RemoteError> {
        let count = |result| metrics::counter!(SOURCES, "result" => result).increment(1);
        let _blob = self.downloading.lock(vec![source.blob.clone()]).await;
        let path = self.dir.join(source.blob.as_str());
        let hash = source.blob.clone();
        let now = now();
        // Check the file before any of it is written to a container, because that write cannot be undone.
        let kept =
            blocking(move || open_intact(&path, &hash).inspect(|kept| drop(kept.file().set_modified(now)))).await;
        if kept.is_some() {
            count("hit");
            return Ok(kept);
        }
        let saved = match self.create(source.bytes).await {
            Ok((file, path)) => self.save(file, path, store.get_sized(&source.blob, source.bytes).await?, source).await,
            Err(error) => Err(error),
        };
        count(if saved.is_ok() { "miss" } else { "bypass" });
        Ok(saved.inspect_err(|error| tracing::debug!(blob = %source.blob, %error, "cannot cache a source")).ok())
    }

    /// Creates an empty file for a blob of this size. The cache gives up space rather than leave the disk nearly full.
    async fn create(&self, bytes: u64) -> io::Result<(Section, tempfile::TempPath)> {
        if bytes > self.bytes_max {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let dir = self.dir.clone();
        blocking(move || {
            fs::create_dir_all(&dir)?;
            let after = |disk: DiskUsage| DiskUsage { available: disk.available.saturating_sub(bytes), ..disk };
            if DiskUsage::of(&dir).map(after).is_some_and(DiskUsage::is_nearly_full) {
                trim(&dir, 0);
                return Err(io::ErrorKind::StorageFull.into());
            }
            let (file, path) = tempfile::NamedTempFile::new_in(&dir)?.into_parts();
            Ok((Section::of(file)?, path))
        })
        .await
    }

    /// Writes a download to its temporary file, and then moves the file into the cache. The hash is checked later, when
    /// the file is read.
    async fn save(
        &self,
        mut file: Section,
        path: tempfile::TempPath,
        mut download: Download,
        source: &Source,
    ) -> io::Result<Section> {
        while let Some(piece) = download.try_next().await.map_err(io::Error::other)? {
            if file.len() + piece.len() as u64 > source.bytes {
                return Err(io::ErrorKind::FileTooLarge.into());
            }
            file = blocking(move || file.append(&piece).map(|()| file)).await?;
        }
        let dir = self.dir.clone();
        let bytes_max = self.bytes_max;
        let hash = source.blob.clone();
        let now = now();
        blocking(move || {
            file.file().set_modified(now)?;
            path.persist(dir.join(hash.as_str()))?;
            trim(&dir, bytes_max);
            Ok(file)
        })
        .await
    }
}

/// Removes the least recently used blobs until the cache is within its limits. A reader that already has such a blob
/// open can keep reading.
fn trim(dir: &Path, bytes_max: u64) {
    let describe = |entry: fs::DirEntry| {
        let metadata = entry.metadata().ok()?;
        Some((metadata.modified().ok()?, metadata.len(), entry.path()))
    };
    let mut files: Vec<_> =
        fs::read_dir(dir).into_iter().flatten().flatten().filter(is_blob).filter_map(describe).collect();
    files.sort_unstable();
    let mut count = files.len();
    let mut total = files.iter().map(|(_, bytes, _)| bytes).sum::<u64>();
    for (_, bytes, path) in files {
        if total <= bytes_max && count <= FILES_MAX {
            break;
        }
        // Ignore a failed removal, because another download may have removed the file just now.
        drop(fs::remove_file(path));
        count -= 1;
        total -= bytes;
    }
    metrics::gauge!(SOURCE_BYTES).set(total as f64);
}

fn is_blob(entry: &fs::DirEntry) -> bool {
    entry.file_name().to_string_lossy().parse::<BlobHash>().is_ok()
}

fn now() -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(wall_ms())
}
