//! Reads single files of a step's outputs. The tar archive stays in the blob store, and a search reads only its
//! headers.

use std::io::{self, Read, Seek, SeekFrom};
use std::ops::ControlFlow;

use bytes::Bytes;
use futures_util::stream::{self, Stream};
use longshore_protocol::BlobHash;
use longshore_protocol::features::OutputFiles;
use longshore_protocol::process::blocking;
use longshore_wire::outputs::OutputFile;
use tokio::runtime::Handle;

use crate::blobs::{BlobError, Blobs};

/// How many bytes one request to a bucket reads. This covers hundreds of small files, and wastes little on a large one.
const WINDOW_BYTES: usize = 1024 * 1024;

/// The tar archive with a step's outputs.
#[derive(Clone)]
pub struct Packed {
    blobs: Blobs,
    blob: BlobHash,
}

impl Packed {
    /// Refers to the archive of these outputs, without reading it yet.
    pub fn new(blobs: &Blobs, files: &OutputFiles) -> Self {
        Self { blobs: blobs.clone(), blob: files.blob.clone() }
    }

    /// At most `limit` of the archive's files, after the first `skip`.
    pub async fn list(&self, skip: usize, limit: usize) -> Result<Vec<OutputFile>, BlobError> {
        let mut count = 0;
        self.walk(move |file, found| {
            count += 1;
            found.extend((count > skip).then_some(file));
            if found.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })
        .await
    }

    /// Finds the file with this path in the archive.
    pub async fn find(&self, path: String) -> Result<Option<OutputFile>, BlobError> {
        let found = self.walk(move |file, found| {
            found.extend((file.path == path).then_some(file));
            if found.is_empty() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        Ok(found.await?.pop())
    }

    /// Streams the content of one file in the archive.
    pub fn content(self, file: &OutputFile) -> impl Stream<Item = Result<Bytes, BlobError>> + Send + use<> {
        let end = file.offset.saturating_add(file.bytes);
        stream::try_unfold((self, file.offset), move |(tar, at)| async move {
            if at >= end {
                return Ok(None);
            }
            let piece = tar.read(at, usize::try_from(end - at).unwrap_or(usize::MAX).min(WINDOW_BYTES)).await?;
            if piece.is_empty() {
                return Err(BlobError::Io(io::ErrorKind::UnexpectedEof.into()));
            }
            let next = at + piece.len() as u64;
            Ok(Some((Bytes::from(piece), (tar, next))))
        })
    }

    async fn read(&self, at: u64, bytes: usize) -> Result<Vec<u8>, BlobError> {
        self.blobs.read_range(&self.blob, at, bytes).await?.ok_or_else(|| BlobError::missing(&self.blob))
    }

    async fn walk(
        &self,
        mut visit: impl FnMut(OutputFile, &mut Vec<OutputFile>) -> ControlFlow<()> + Send + 'static,
    ) -> Result<Vec<OutputFile>, BlobError> {
        let window = Window { tar: self.clone(), runtime: Handle::current(), bytes: Vec::new(), start: 0, at: 0 };
        blocking(move || {
            let mut found = Vec::new();
            for entry in tar::Archive::new(window).entries_with_seek()? {
                let entry = entry?;
                let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
                let path = text(&entry.path_bytes());
                let link = entry.link_name_bytes().map(|link| text(&link));
                let file = OutputFile { path, bytes: entry.size(), link, offset: entry.raw_file_position() };
                if !entry.header().entry_type().is_dir() && visit(file, &mut found).is_break() {
                    break;
                }
            }
            Ok(found)
        })
        .await
    }
}

/// A synchronous, buffered reader of the archive, for use on a blocking thread.
struct Window {
    tar: Packed,
    runtime: Handle,
    /// The bytes that were read last.
    bytes: Vec<u8>,
    /// The offset of `bytes` in the archive.
    start: u64,
    at: u64,
}

impl Read for Window {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if !(self.start..self.start + self.bytes.len() as u64).contains(&self.at) {
            self.bytes = self.runtime.block_on(self.tar.read(self.at, WINDOW_BYTES)).map_err(io::Error::other)?;
            self.start = self.at;
        }
        let skipped = usize::try_from(self.at - self.start).map_err(io::Error::other)?;
        let count = (&self.bytes[skipped..]).read(into)?;
        self.at += count as u64;
        Ok(count)
    }
}

impl Seek for Window {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let at = match to {
            SeekFrom::Start(at) => Some(at),
            SeekFrom::Current(by) => self.at.checked_add_signed(by),
            SeekFrom::End(_) => None,
        };
        self.at = at.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.at)
    }
}
