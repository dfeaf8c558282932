//! Chunks are immutable files of log lines, with an index in the store. *Sealing* moves lines from the store into
//! chunks.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use longshore_protocol::event::AttemptId;
use longshore_protocol::files::unless_missing;
use longshore_protocol::output::{Offsets, Segment};
use longshore_protocol::process::blocking;
use longshore_protocol::{Attempt, ExecutionId, RunId};
use longshore_wire::logs::packed::{Chunk, UnreadableLog, count, unpack};
use tokio::io::AsyncWriteExt;
use tokio::sync::Semaphore;

use crate::blobs::{Bucket, Incoming};
use crate::store::batch::ChunkRow;
use crate::store::{Store, StoreError};

/// The approximate size of a chunk before it is compressed. It unpacks in a few milliseconds, and a log of 1 GiB has a
/// thousand chunks.
pub const CHUNK_BYTES: u64 = 1024 * 1024;

/// How many logs are moved into chunk files concurrently. A limit is needed because hundreds of logs may be due at
/// once. Each task holds its log's lines in memory, and uses one of the store's connections while it reads them.
const SEALS_MAX: usize = 2;

/// The folder of all chunks.
const LOGS: &str = "logs";

/// A request to move saved lines of one log from the store into chunk files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SealOrder {
    /// The attempt whose log it is.
    pub claim: AttemptId,
    /// The first line that is in no chunk.
    pub first_line: u64,
    /// The line after the last saved one.
    pub end_line: u64,
    /// The byte offsets of stdout and stderr before `first_line`.
    pub before: Offsets,
}

/// Describes the output that was moved from the store into a chunk file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sealed {
    /// The byte offsets of stdout and stderr after the chunk's last line.
    pub after: Offsets,
    /// The size of the chunk's output, as measured by [`Segment::weight`].
    pub raw_bytes: u64,
}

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
    seals: Arc<Semaphore>,
}

impl ChunkFiles {
    /// The chunks in a blob directory.
    pub fn in_blobs(dir: &Path) -> Self {
        Self { blob_dir: dir.to_owned(), bucket: None, seals: Arc::new(Semaphore::new(SEALS_MAX)) }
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

    /// Writes as many full chunks as the lines allow. The remaining lines stay in the store. A chunk takes effect once
    /// its index row is saved. If the process crashes before that row is saved, the next call writes the same files
    /// again.
    pub async fn seal(&self, store: &dyn Store, order: &SealOrder) -> Result<Vec<(ChunkRow, Sealed)>, ChunkError> {
        // Acquiring cannot fail, because the semaphore is never closed. A failure would only let one more task run
        // concurrently.
        let _permit = self.seals.acquire().await.ok();
        let rows = store.open_rows(&order.claim, order.first_line, order.end_line).await?;
        let mut chunks = Vec::new();
        let mut rows_of_chunk = Chunk::default();
        let mut lines = 0;
        let mut raw_bytes = 0;
        let mut first_line = order.first_line;
        let mut before = order.before;
        let mut after = order.before;
        for row in rows {
            for run in unpack(&row)? {
                lines += run.count();
                raw_bytes += run.weight() as u64;
                *after.of_mut(run.stream) = run.end();
            }
            rows_of_chunk.push(&row)?;
            if raw_bytes >= CHUNK_BYTES {
                let name = name(order.claim.run, order.claim.execution, order.claim.attempt, first_line);
                let bytes = self.write(&name, std::mem::take(&mut rows_of_chunk).finish()?).await?;
                let chunk = ChunkRow { claim: order.claim.clone(), first_line, lines, before, bytes };
                chunks.push((chunk, Sealed { after, raw_bytes }));
                first_line += lines;
                lines = 0;
                raw_bytes = 0;
                before = after;
            }
        }
        Ok(chunks)
    }

    /// Writes a chunk's file, syncs it and returns its size. The file is renamed into place when complete, because a
    /// deposed leader that has not noticed yet may write the same file.
    async fn write(&self, name: &str, packed: Vec<u8>) -> Result<u64, ChunkError> {
        let written = async {
            if let Some(bucket) = &self.bucket {
                return bucket.write(name, &mut packed.as_slice()).await;
            }
            let (incoming, mut open) = Incoming::create(&self.blob_dir).await?;
            open.write_all(&packed).await?;
            incoming.place(open, &self.blob_dir.join(name)).await
        };
        written.await.map_err(|error| ChunkError::Io { file: self.shown(name), error })?;
        Ok(packed.len() as u64)
    }

    /// A chunk's path or URL, for messages.
    fn shown(&self, name: &str) -> PathBuf {
        self.bucket.as_ref().map_or(self.blob_dir.as_path(), |bucket| Path::new(bucket.url())).join(name)
    }

    /// Reads a chunk file and unpacks the log output in it.
    pub async fn open(
        &self,
        run: RunId,
        execution: ExecutionId,
        attempt: Attempt,
        first_line: u64,
    ) -> Result<Vec<Segment>, ChunkError> {
        self.read(run, execution, attempt, first_line, |packed| Ok(unpack(&packed)?)).await
    }

    /// The bytes of a chunk as they are stored, checked to hold `lines` lines.
    pub async fn packed(
        &self,
        run: RunId,
        execution: ExecutionId,
        attempt: Attempt,
        first_line: u64,
        lines: u64,
    ) -> Result<Vec<u8>, ChunkError> {
        // Check that the chunk can be unpacked before sending it to the client. If damage is found here, the log can
        // show a gap in place of the chunk.
        let check = move |packed: Vec<u8>| match count(&packed)? {
            found if found == lines => Ok(packed),
            found => Err(StoreError::Unreadable { what: "a log", why: format!("{found} lines, not {lines}") }),
        };
        self.read(run, execution, attempt, first_line, check).await
    }

    async fn read<T: Send + 'static>(
        &self,
        run: RunId,
        execution: ExecutionId,
        attempt: Attempt,
        first_line: u64,
        decode: impl FnOnce(Vec<u8>) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, ChunkError> {
        let name = name(run, execution, attempt, first_line);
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

fn name(run: RunId, execution: ExecutionId, attempt: Attempt, first_line: u64) -> String {
    format!("{LOGS}/{run}/{}-{attempt}-{first_line}.zst", execution.to_hex())
}

impl From<UnreadableLog> for ChunkError {
    fn from(error: UnreadableLog) -> Self {
        StoreError::from(error).into()
    }
}
