//! Blobs: packed source directories and the layers of snapshots, named by the blake3 hash of their bytes, `ab/abcdef…`.
//!
//! Blobs are in a directory, or in a [`Bucket`]. With a bucket, the directory holds uploads until their hash is
//! checked, and blobs that were stored in the directory before the bucket was configured can still be read. The worker
//! of `longshore run` reads the directory itself. Other workers use HTTP, and can access only the blobs of their
//! [`tenants`]. Workers move large blobs to and from a bucket themselves ([`direct`]), and what they upload that way is
//! [`unchecked`].

mod bucket;
mod bucket_http;
mod dir;
mod direct;
mod folders;
mod incoming;
mod listed;
mod multipart;
mod presign;
mod support;
mod tenants;
mod unchecked;
mod upload;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt as _, TryStreamExt as _};
use longshore_protocol::BlobHash;
use longshore_protocol::files::unless_missing;
use longshore_protocol::process::{blocking, wall_ms};
use tokio::sync::RwLock;
use tokio_util::io::ReaderStream;

pub use self::bucket::Bucket;
pub use self::dir::SHARED_BY;
pub(crate) use self::dir::{HELD, OWNER, files, link_all, walk_failure};
pub use self::folders::FoundBlob;
pub(crate) use self::incoming::Incoming;
pub(crate) use self::listed::is_mark;
pub use self::listed::{Listed, StoredBlob};
pub use self::multipart::EndedUpload;

/// How many bytes are read at a time. Each read switches to a blocking thread, which is too expensive for small reads.
const PIECE_BYTES: usize = 256 * 1024;

/// How many files are listed in one call on a blocking thread.
const LISTED_AT_ONCE: usize = 1000;

/// Why a blob cannot be stored or read.
#[derive(Debug, thiserror::Error)]
pub enum BlobError {
    /// The content does not have the hash in the blob's name.
    #[error("the uploaded content has the hash {found}, not {wanted}")]
    Mismatch {
        /// The hash in the name.
        wanted: BlobHash,
        /// The hash of the content.
        found: BlobHash,
    },
    /// The blob is too large.
    #[error("the blob is larger than {bytes_max} bytes")]
    TooLarge {
        /// The limit.
        bytes_max: u64,
    },
    /// The disk is too full for a layer. Layers must leave room for the journal, logs and sources.
    #[error("the coordinator's disk has no room for more layers; add some, or use --blobs or the workers' --registry")]
    NoRoom,
    /// The client disconnected during the upload.
    #[error("the upload was cut off: {0}")]
    CutOff(String),
    /// The disk or the bucket failed.
    #[error("cannot use the blob store: {0}")]
    Io(#[from] io::Error),
}

impl BlobError {
    /// The error for a required blob that does not exist.
    pub fn missing(hash: &BlobHash) -> Self {
        Self::Io(io::Error::new(io::ErrorKind::NotFound, format!("the blob {hash} does not exist")))
    }
}

/// The kind of content in an upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlobKind {
    /// Content that cannot be rebuilt. It is allowed to use the disk space that layers must leave free.
    Source,
    /// Part of a snapshot. Readers check its hash, and a damaged one is pushed again (P23).
    Layer,
}

/// The blob store.
#[derive(Clone, Debug)]
pub struct Blobs {
    dir: PathBuf,
    bucket: Option<Bucket>,
    bytes_max: u64,
    /// A lock that prevents a blob's upload time from being refreshed after a cleanup has checked its age but before
    /// the cleanup deletes it.
    removing: Arc<RwLock<()>>,
}

impl Blobs {
    /// Creates the directory and removes abandoned uploads. A blob may have at most `bytes_max` bytes.
    pub async fn open(dir: &Path, bucket: Option<Bucket>, bytes_max: u64) -> Result<Self, BlobError> {
        let blobs = Self { bucket, bytes_max, ..Self::without_uploads(dir) };
        if let Some(bucket) = &blobs.bucket {
            bucket.check().await?;
        }
        blobs.remove_abandoned_uploads().await?;
        Ok(blobs)
    }

    /// Removes the partial uploads of killed processes, once they are a day old.
    pub async fn remove_abandoned_uploads(&self) -> Result<(), BlobError> {
        if let Some(bucket) = &self.bucket {
            bucket.abort_abandoned_uploads().await;
        }
        let dir = self.dir.clone();
        Ok(blocking(move || incoming::remove_abandoned(&dir)).await?)
    }

    /// Opens a directory to read and remove blobs.
    pub fn without_uploads(dir: &Path) -> Self {
        Self { dir: dir.to_owned(), bucket: None, bytes_max: 0, removing: Arc::default() }
    }

    /// The directory for a request's temporary files. It is on the same disk as the blobs.
    pub fn scratch(&self) -> PathBuf {
        self.dir.join(incoming::INCOMING)
    }

    /// The maximum size of a blob.
    pub fn bytes_max(&self) -> u64 {
        self.bytes_max
    }

    /// Makes a database the owner of the blobs if they have no owner, and returns whether it owns them now. Only the
    /// owner knows which blobs are in use.
    pub async fn claim(&self, id: &str) -> Result<bool, BlobError> {
        let owner = match &self.bucket {
            Some(bucket) => bucket.read_whole(OWNER).await?,
            None => unless_missing(tokio::fs::read(self.dir.join(OWNER)).await)?,
        };
        match (owner.filter(|owner| !owner.is_empty()), &self.bucket) {
            (Some(owner), _) => return Ok(owner == id.as_bytes()),
            (None, Some(bucket)) => bucket.write(OWNER, &mut id.as_bytes()).await?,
            (None, None) => tokio::fs::write(self.dir.join(OWNER), id).await?,
        }
        Ok(true)
    }

    async fn in_dir<T: Send + 'static>(
        &self,
        hash: &BlobHash,
        work: impl FnOnce(&Path, &BlobHash) -> T + Send + 'static,
    ) -> T {
        let dir = self.dir.clone();
        let hash = hash.clone();
        blocking(move || work(&dir, &hash)).await
    }

    /// Sets a blob's upload time to now, so that cleanups keep it for longer (P27). Returns its size in bytes, or
    /// `None` if it does not exist. The content may be wrong if a worker has uploaded it.
    pub async fn renew(&self, hash: &BlobHash) -> Result<Option<u64>, BlobError> {
        let _renewing = self.removing.read().await;
        match &self.bucket {
            // Look only in the bucket. A blob that is only in the local directory counts as missing and gets uploaded
            // again, because other coordinators may not have it.
            Some(bucket) => Ok(bucket.renew(hash).await?.map(|object| object.meta.size)),
            None => Ok(self.in_dir(hash, |dir, hash| dir::renew(dir, hash, wall_ms())).await?),
        }
    }

    /// Like [`renew`](Self::renew), for a caller who relies on the content, for example by not uploading a copy of its
    /// own. This may read the whole blob (P38).
    pub async fn renew_intact(&self, hash: &BlobHash) -> Result<Option<u64>, BlobError> {
        let Some(bucket) = &self.bucket else { return self.renew(hash).await };
        Ok(self.renew_intact_object(bucket, hash).await?.map(|object| object.meta.size))
    }

    async fn renew_intact_object(&self, bucket: &Bucket, hash: &BlobHash) -> io::Result<Option<bucket::Object>> {
        let renewing = self.removing.read().await;
        let Some(object) = bucket.renew(hash).await? else { return Ok(None) };
        drop(renewing);
        Ok(bucket.is_intact(hash, object.unchecked.as_ref()).await?.then_some(object))
    }

    /// Protects a source blob against manual deletion, by making a hard link or a second copy.
    pub async fn hold(&self, hash: &BlobHash) {
        let Some(bucket) = &self.bucket else { return self.in_dir(hash, dir::hold).await };
        if let Err(error) = bucket.hold(hash).await {
            tracing::warn!(blob = %hash, %error, "cannot make a second copy of a source");
        }
    }

    /// A blob's bytes and size; `None` if it does not exist. What a worker has uploaded to the bucket is hashed first
    /// (P38), so the caller may use the bytes as they come, and stop early.
    pub async fn read(
        &self,
        hash: &BlobHash,
    ) -> Result<Option<(BoxStream<'static, io::Result<Bytes>>, u64)>, BlobError> {
        if let Some(bucket) = &self.bucket
            && let Some(object) = bucket.head(&listed::name(hash)).await?
            && !bucket.is_intact(hash, object.unchecked.as_ref()).await?
        {
            return Ok(None);
        }
        self.read_for_download(hash).await
    }

    /// Like [`read`](Self::read), but hashes the bytes on the way, and ends with an error in place of the last piece if
    /// they are wrong. This is only for a receiver that discards an incomplete blob.
    pub async fn read_for_download(
        &self,
        hash: &BlobHash,
    ) -> Result<Option<(BoxStream<'static, io::Result<Bytes>>, u64)>, BlobError> {
        match (self.in_dir(hash, dir::open).await?.map(tokio::fs::File::from_std), &self.bucket) {
            (Some(file), _) => {
                let bytes = file.metadata().await?.len();
                Ok(Some((ReaderStream::with_capacity(file, PIECE_BYTES).boxed(), bytes)))
            }
            (None, Some(bucket)) => Ok(bucket.read_blob(hash).await?),
            (None, None) => Ok(None),
        }
    }

    /// Reads `bytes` bytes from `offset`, or fewer at the end of the blob. Returns `None` if the blob does not exist.
    pub async fn read_range(&self, hash: &BlobHash, offset: u64, bytes: usize) -> Result<Option<Vec<u8>>, BlobError> {
        let range = offset..offset.saturating_add(bytes as u64);
        let in_dir = range.clone();
        match (self.in_dir(hash, move |dir, hash| dir::read_range(dir, hash, in_dir)).await?, &self.bucket) {
            (None, Some(bucket)) => Ok(bucket.read_range(hash, range).await?),
            (found, _) => Ok(found),
        }
    }

    /// Removes a blob whose bytes no longer have its hash, so that the next upload replaces it.
    pub async fn verify(&self, hash: &BlobHash) -> Result<(), BlobError> {
        let Some((mut pieces, bytes)) = self.read(hash).await? else { return Ok(()) };
        let mut hasher = blake3::Hasher::new();
        while let Some(piece) = pieces.next().await {
            hasher.update(&piece?);
        }
        if BlobHash::finish(&hasher) != *hash {
            tracing::warn!(blob = %hash, "removing a damaged blob");
            self.remove(&StoredBlob { hash: hash.clone(), bytes, tenants: Vec::new() }, u64::MAX).await?;
        }
        Ok(())
    }

    /// The files of all blobs, in any order.
    pub fn list(&self) -> BoxStream<'static, Result<Listed, BlobError>> {
        let pages = stream::unfold(dir::list(self.dir.clone()), async |mut files| {
            let (page, files) =
                blocking(move || (files.by_ref().take(LISTED_AT_ONCE).collect::<Vec<_>>(), files)).await;
            (!page.is_empty()).then(|| (stream::iter(page), files))
        });
        let in_bucket = stream::iter(self.bucket.as_ref().map(Bucket::list)).flatten();
        pages.flatten().chain(in_bucket).err_into().boxed()
    }

    /// Removes a blob, unless it was uploaded or renewed after `before_ms` (ms since the Unix epoch).
    pub async fn remove(&self, blob: &StoredBlob, before_ms: u64) -> Result<(), BlobError> {
        let _removing = self.removing.write().await;
        if let Some(bucket) = &self.bucket {
            bucket.remove(blob, before_ms).await?;
        }
        let dir = self.dir.clone();
        let blob = blob.clone();
        Ok(blocking(move || dir::remove(&dir, &blob, before_ms)).await?)
    }
}
