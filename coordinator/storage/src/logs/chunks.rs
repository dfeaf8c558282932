//! Chunks are immutable, compressed pieces of a log. This module has the files of the large ones.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use longshore_protocol::RunId;
use longshore_protocol::files::unless_missing;
use longshore_protocol::output::Segment;
use longshore_protocol::process::blocking;
use longshore_wire::logs::packed::{UnreadableLog, count, unpack};
use tokio::io::AsyncWriteExt;

use crate::blobs::{Bucket, Incoming};
use crate::store::StoreError;
use crate::store::chunks::ChunkPlace;

/// The approximate size of a full chunk before it is compressed. It unpacks in a few milliseconds, and a log of 1 GiB
/// has a thousand chunks.
pub const CHUNK_BYTES: u64 = 1024 * 1024;

/// The folder of all chunks.
const LOGS: &str = "logs";

/// Why a log chunk file cannot be written or read.
#[derive(Debug, thiserror::Error)]
pub enum ChunkError {
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The disk failed. Another try may succeed.
    #[error("cannot read or write the chunk {file}: {error}")]
    Io {
        /// The chunk's file.
        file: PathBuf,
        /// The system's error.
        error: std::io::Error,
    },
    /// The file is gone or damaged. Another try would not help.
    #[error("the chunk {file} is lost: {why}")]
    Lost {
        /// The chunk's file.
        file: PathBuf,
        /// What is wrong with the file.
        why: String,
    },
}

/// The files of the chunks: `logs/RUN/EXECUTION-ATTEMPT-LINE.zst` in the blob directory or the bucket.
#[derive(Clone, Debug)]
pub struct ChunkFiles {
    blob_dir: PathBuf,
    bucket: Option<Bucket>,
}

impl ChunkFiles {
    /// The chunks in a blob directory.
    pub fn in_blobs(dir: &Path) -> Self {
        Self { blob_dir: dir.to_owned(), bucket: None }
    }

    /// Writes new chunks to a bucket, if there is one. Those in the directory are still found.
    #[must_use]
    pub fn with_bucket(self, bucket: Option<Bucket>) -> Self {
        Self { bucket, ..self }
    }

    /// Removes the chunks of a run that was deleted.
    pub async fn remove(&self, run: RunId) -> std::io::Result<()> {
        if let Some(bucket) = &self.bucket {
            bucket.remove_folder(&format!("{LOGS}/{run}")).await?;
        }
        let dir = self.blob_dir.join(LOGS).join(run.to_string());
        blocking(move || unless_missing(std::fs::remove_dir_all(dir))).await.map(drop)
    }

    /// Writes a chunk's file and syncs it. The file is renamed into place when complete, because a deposed leader that
    /// has not noticed yet may write the same file.
    pub(super) async fn write(&self, run: RunId, chunk: &ChunkPlace, packed: &[u8]) -> Result<(), ChunkError> {
        let name = name(run, chunk);
        let written = async {
            if let Some(bucket) = &self.bucket {
                return bucket.write(&name, &mut { packed }).await;
            }
            let (incoming, mut open) = Incoming::create(&self.blob_dir).await?;
            open.write_all(packed).await?;
            incoming.place(open, &self.blob_dir.join(&name)).await
        };
        written.await.map_err(|error| ChunkError::Io { file: self.shown(&name), error })
    }

    /// A chunk's path or URL, for messages.
    fn shown(&self, name: &str) -> PathBuf {
        self.bucket.as_ref().map_or(self.blob_dir.as_path(), |bucket| Path::new(bucket.url())).join(name)
    }

    /// Reads a chunk file and unpacks the log output in it.
    pub async fn open(&self, run: RunId, chunk: &ChunkPlace) -> Result<Vec<Segment>, ChunkError> {
        self.read(name(run, chunk), |packed| Ok(unpack(&packed)?)).await
    }

    /// The bytes of a chunk as they are stored, checked to hold all its lines.
    pub async fn packed(&self, run: RunId, chunk: &ChunkPlace) -> Result<Vec<u8>, ChunkError> {
        // Check that the chunk can be unpacked before sending it to the client. If damage is found here, the log can
        // show a gap in place of the chunk.
        let lines = chunk.lines;
        let check = move |packed: Vec<u8>| match count(&packed)? {
            found if found == lines => Ok(packed),
            found => Err(StoreError::Unreadable { what: "a log", why: format!("{found} lines, not {lines}") }),
        };
        self.read(name(run, chunk), check).await
    }

    async fn read<T: Send + 'static>(
        &self,
        name: String,
        decode: impl FnOnce(Vec<u8>) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, ChunkError> {
        let file = self.shown(&name);
        let dir = self.blob_dir.clone();
        let has_bucket = self.bucket.is_some();
        let downloaded = match &self.bucket {
            Some(bucket) => bucket.read_whole(&name).await.transpose(),
            None => None,
        };
        let read = move || {
            let packed = match downloaded.unwrap_or_else(|| std::fs::read(dir.join(name))) {
                Ok(packed) => packed,
                // A missing chunk counts as lost only if there is a bucket or the log directory exists. If the whole
                // directory is missing, a network share is probably not mounted.
                Err(error) if error.kind() == ErrorKind::NotFound && (has_bucket || dir.join(LOGS).is_dir()) => {
                    return Err(ChunkError::Lost { file, why: error.to_string() });
                }
                Err(error) => return Err(ChunkError::Io { file, error }),
            };
            decode(packed).map_err(|error| ChunkError::Lost { file, why: error.to_string() })
        };
        // Unpacking takes milliseconds of CPU time, so it runs on a thread that no other task waits for.
        blocking(read).await
    }
}

fn name(run: RunId, ChunkPlace { execution, attempt, first_line, .. }: &ChunkPlace) -> String {
    format!("{LOGS}/{run}/{}-{attempt}-{first_line}.zst", execution.to_hex())
}

impl From<UnreadableLog> for ChunkError {
    fn from(error: UnreadableLog) -> Self {
        StoreError::from(error).into()
    }
}
