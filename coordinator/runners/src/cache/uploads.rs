//! A job's unfinished uploads. Clients send an archive in parts, in any order.
//!
//! Each upload is a directory with a file for each part, so an upload can go on after the coordinator has restarted.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use axum::body::Body;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use longshore_documents::random;
use longshore_storage::blobs::Blobs;
use serde::{Deserialize, Serialize};
use tokio::fs::{self, File};
use tokio::io::AsyncWriteExt as _;
use tokio_util::bytes::Bytes;
use tokio_util::io::ReaderStream;

use super::error::CacheError;
use crate::layers::key_of;

/// The longest key that GitHub's client sends has 512 UTF-16 units. A version is a hash.
const NAME_BYTES_MAX: usize = 2048;

/// What a file counts for at least, so that a job cannot use up the disk's inodes.
const FILE_BYTES_MIN: u64 = 64 * 1024;

/// The disk's free space is checked each time that a job has sent this many bytes.
const CHECK_EVERY_BYTES: u64 = 16 << 20;

const PIECE_BYTES: usize = 256 * 1024;

/// What identifies an entry within its scope.
#[derive(Serialize, Deserialize)]
pub(super) struct Name {
    pub(super) key: String,
    pub(super) version: String,
}

impl Name {
    /// The id of the upload. It has 48 bits, because JavaScript reads it as a floating-point number.
    pub(super) fn upload_id(&self) -> u64 {
        let hash = key_of(&[&self.key, &self.version]);
        u64::from_str_radix(&hash[..12], 16).expect("a key is hexadecimal") + 1
    }
}

/// How a client names a part of an archive.
pub(super) enum Part<'a> {
    /// By its offset in the archive.
    At(u64),
    /// By an id, whose position a [list](Uploads::set_order) gives later.
    Block(&'a [u8]),
}

pub(super) type Pieces = BoxStream<'static, io::Result<Bytes>>;

/// A complete upload.
pub(super) struct Archive {
    pub(super) name: Name,
    pub(super) bytes: u64,
    pub(super) pieces: Pieces,
}

pub(super) struct Uploads {
    directory: PathBuf,
    blobs: Blobs,
    /// How much the job has uploaded, finished or not.
    received_bytes: AtomicU64,
    /// How much has been joined into archives. Each try to finish an upload stores a copy of its own.
    joined_bytes: AtomicU64,
}

impl Uploads {
    pub(super) fn new(directory: PathBuf, blobs: Blobs) -> Self {
        Self { directory, blobs, received_bytes: AtomicU64::new(0), joined_bytes: AtomicU64::new(0) }
    }

    /// Begins an upload, in place of an unfinished one with the same name. `bytes_max` limits all uploads of the job.
    pub(super) async fn begin(&self, name: &Name, bytes_max: u64) -> Result<u64, CacheError> {
        if [&name.key, &name.version].iter().any(|text| text.is_empty() || text.contains('\0'))
            || name.key.len() + name.version.len() > NAME_BYTES_MAX
        {
            return Err(CacheError::refused(format!(
                "an entry needs a key and a version of up to {NAME_BYTES_MAX} bytes"
            )));
        }
        self.count(FILE_BYTES_MIN, bytes_max).await?;
        let id = name.upload_id();
        self.discard(id).await;
        fs::create_dir_all(self.path(id).join("parts")).await?;
        fs::write(self.path(id).join("name"), serde_json::to_vec(name).expect("texts can be serialized")).await?;
        Ok(id)
    }

    /// Stores a part. A part that has not arrived completely is not used.
    pub(super) async fn add(&self, id: u64, part: Part<'_>, body: Body, bytes_max: u64) -> Result<(), CacheError> {
        self.count(FILE_BYTES_MIN, bytes_max).await?;
        let incoming = self.path(id).join(random::hex::<8>());
        let mut file = File::create_new(&incoming).await.map_err(not_begun)?;
        let mut pieces = body.into_data_stream();
        while let Some(piece) = pieces.try_next().await.map_err(CacheError::refused)? {
            self.count(piece.len() as u64, bytes_max).await?;
            file.write_all(&piece).await?;
        }
        file.flush().await?;
        Ok(fs::rename(incoming, self.path(id).join("parts").join(part.file_name())).await?)
    }

    /// Says which blocks make up the archive.
    pub(super) async fn set_order(&self, id: u64, blocks: &[Vec<u8>], bytes_max: u64) -> Result<(), CacheError> {
        let names: Vec<_> = blocks.iter().map(|block| Part::Block(block).file_name()).collect();
        if names.iter().collect::<BTreeSet<_>>().len() < names.len() {
            return Err(CacheError::refused("the list has a block twice"));
        }
        let order = names.join("\n");
        self.count(order.len() as u64, bytes_max).await?;
        fs::write(self.path(id).join("order"), order).await.map_err(not_begun)
    }

    /// Joins the parts, which must have the size that the client declares.
    pub(super) async fn archive(
        &self,
        id: u64,
        declared_bytes: Option<u64>,
        bytes_max: u64,
    ) -> Result<Archive, CacheError> {
        let directory = self.path(id);
        let name = fs::read(directory.join("name")).await.map_err(not_begun)?;
        let name = serde_json::from_slice(&name).map_err(io::Error::from)?;
        let incomplete = || CacheError::refused("parts of the archive are missing or overlap");
        let mut files = Vec::new();
        let mut bytes = 0;
        for part in part_names(&directory).await? {
            if part.parse::<u64>().is_ok_and(|offset| offset != bytes) {
                return Err(incomplete());
            }
            let file = directory.join("parts").join(part);
            bytes += fs::metadata(&file).await.map_err(|_| incomplete())?.len();
            files.push(file);
        }
        if declared_bytes.is_some_and(|declared| declared != bytes) {
            return Err(incomplete());
        }
        if self.joined_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes > bytes_max {
            return Err(over_limit(bytes_max));
        }
        let opened = stream::iter(files).then(File::open);
        let pieces = opened.map_ok(|file| ReaderStream::with_capacity(file, PIECE_BYTES)).try_flatten().boxed();
        Ok(Archive { name, bytes, pieces })
    }

    /// Deletes an upload, if it exists. What cannot be deleted goes with the job's directory.
    pub(super) async fn discard(&self, id: u64) {
        drop(fs::remove_dir_all(self.path(id)).await);
    }

    fn path(&self, id: u64) -> PathBuf {
        self.directory.join(id.to_string())
    }

    async fn count(&self, bytes: u64, bytes_max: u64) -> Result<(), CacheError> {
        let before = self.received_bytes.fetch_add(bytes, Ordering::Relaxed);
        if before + bytes > bytes_max {
            return Err(over_limit(bytes_max));
        }
        if (before + bytes) / CHECK_EVERY_BYTES > before / CHECK_EVERY_BYTES {
            self.blobs.check_room_for_layer(CHECK_EVERY_BYTES).await?;
        }
        Ok(())
    }
}

impl Part<'_> {
    /// The names of offsets sort like the offsets.
    fn file_name(&self) -> String {
        match self {
            Self::At(offset) => format!("{offset:020}"),
            Self::Block(id) => format!("block-{}", blake3::hash(id).to_hex()),
        }
    }
}

pub(super) fn over_limit(bytes_max: u64) -> CacheError {
    CacheError::refused(format!("a job can save at most {bytes_max} bytes, which is the policy's `runners.cache_size`"))
}

/// The names of an upload's parts, in the order of the archive.
async fn part_names(upload: &Path) -> Result<Vec<String>, CacheError> {
    if let Ok(order) = fs::read_to_string(upload.join("order")).await {
        return Ok(order.lines().map(str::to_owned).collect());
    }
    let mut names = Vec::new();
    let mut listing = fs::read_dir(upload.join("parts")).await?;
    while let Some(file) = listing.next_entry().await? {
        names.push(file.file_name().to_string_lossy().into_owned());
    }
    if names.iter().any(|name| name.parse::<u64>().is_err()) {
        return Err(CacheError::refused("the list of the archive's blocks is missing"));
    }
    names.sort();
    Ok(names)
}

fn not_begun(error: io::Error) -> CacheError {
    if error.kind() == ErrorKind::NotFound { CacheError::refused("there is no such upload") } else { error.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: u64 = 1 << 20;

    async fn begun(directory: &Path) -> (Uploads, u64) {
        let uploads = Uploads::new(directory.join("job"), Blobs::without_uploads(directory));
        let id = uploads.begin(&Name { key: "key".into(), version: "1".into() }, LIMIT).await.unwrap();
        (uploads, id)
    }

    async fn text_of(archive: Archive) -> String {
        String::from_utf8(archive.pieces.try_collect::<Vec<_>>().await.unwrap().concat()).unwrap()
    }

    #[tokio::test]
    async fn parts_arrive_in_any_order_and_across_a_restart_but_none_may_be_missing() {
        let directory = tempfile::tempdir().unwrap();
        let (uploads, id) = begun(directory.path()).await;
        uploads.add(id, Part::At(10), "end".into(), LIMIT).await.unwrap();
        uploads.add(id, Part::At(0), "012".into(), LIMIT).await.unwrap();
        assert!(uploads.archive(id, None, LIMIT).await.is_err());

        let restarted = Uploads::new(uploads.directory.clone(), uploads.blobs.clone());
        restarted.add(id, Part::At(3), "3456789".into(), LIMIT).await.unwrap();
        assert!(restarted.archive(id, Some(14), LIMIT).await.is_err());
        assert_eq!(text_of(restarted.archive(id, Some(13), LIMIT).await.unwrap()).await, "0123456789end");
    }

    #[tokio::test]
    async fn blocks_are_joined_in_the_order_of_their_list() {
        let directory = tempfile::tempdir().unwrap();
        let (uploads, id) = begun(directory.path()).await;
        for block in ["../a", "b", "unlisted"] {
            uploads.add(id, Part::Block(block.as_bytes()), block.into(), LIMIT).await.unwrap();
        }
        assert!(uploads.archive(id, None, LIMIT).await.is_err());
        assert!(uploads.set_order(id, &[b"b".into(), b"b".into()], LIMIT).await.is_err());
        uploads.set_order(id, &[b"b".into(), b"../a".into()], LIMIT).await.unwrap();
        assert_eq!(text_of(uploads.archive(id, None, LIMIT).await.unwrap()).await, "b../a");
    }

    #[tokio::test]
    async fn a_job_cannot_upload_more_than_the_limit() {
        let directory = tempfile::tempdir().unwrap();
        let (uploads, id) = begun(directory.path()).await;
        let error = uploads.add(id, Part::At(0), vec![0; 1 << 20].into(), LIMIT).await.unwrap_err();
        assert!(error.to_string().contains("cache_size"), "{error}");
    }

    #[tokio::test]
    async fn lists_of_blocks_and_repeated_finishes_count_too() {
        let directory = tempfile::tempdir().unwrap();
        let (uploads, id) = begun(directory.path()).await;
        uploads.add(id, Part::At(0), vec![0; 600_000].into(), LIMIT).await.unwrap();
        assert!(uploads.archive(id, None, LIMIT).await.is_ok());
        assert!(uploads.archive(id, None, LIMIT).await.is_err());

        let blocks: Vec<_> = (0..10_000_u32).map(|n| n.to_le_bytes().to_vec()).collect();
        let error = uploads.set_order(id, &blocks, LIMIT).await.unwrap_err();
        assert!(error.to_string().contains("cache_size"), "{error}");
    }

    #[tokio::test]
    async fn a_name_has_a_key_and_a_version_of_limited_length() {
        let directory = tempfile::tempdir().unwrap();
        let (uploads, _) = begun(directory.path()).await;
        let long = "k".repeat(NAME_BYTES_MAX - 2);
        for (key, version, is_valid) in
            [("", "1", false), ("k", "", false), ("k\0", "1", false), (&*long, "12", true), (&*long, "123", false)]
        {
            let begun = uploads.begin(&Name { key: key.into(), version: version.into() }, LIMIT).await;
            assert_eq!(begun.is_ok(), is_valid, "{} {version}", key.len());
        }
    }

    #[tokio::test]
    async fn each_file_counts_for_64_kibibytes_and_the_limit_itself_can_be_reached() {
        let directory = tempfile::tempdir().unwrap();
        let (uploads, id) = begun(directory.path()).await;
        let limit = 2 * 65_536 + 3;
        uploads.add(id, Part::At(0), "abc".into(), limit).await.unwrap();
        assert!(uploads.set_order(id, &[b"a".into()], limit).await.is_err());
        assert!(uploads.archive(id, None, 3).await.is_ok());
        assert!(uploads.archive(id, None, 5).await.is_err());
    }
}
