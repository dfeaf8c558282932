//! Large temporary files in the state directory. They have no name, so even a killed worker leaves none behind.

use std::fs::File;
use std::io::{self, Read, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt as _};
use longshore_protocol::process::blocking;

/// This much disk space is kept free for the state files and the buffered output of running steps, which share the
/// disk.
const RESERVE_BYTES: u64 = 64 * 1024 * 1024;

/// The size of one read. It is large enough to make the cost of switching to a blocking thread negligible.
pub const CHUNK_BYTES: usize = 1024 * 1024;

/// A range of an open file. Clones read independently.
#[derive(Clone, Debug)]
pub struct Section {
    file: Arc<File>,
    start: u64,
    end: u64,
}

impl Section {
    /// Creates an empty temporary file. This call blocks.
    pub fn temporary(dir: &Path) -> io::Result<Self> {
        Self::of(tempfile::tempfile_in(dir)?)
    }

    /// Creates a section that covers a whole file. This call blocks.
    pub fn of(file: File) -> io::Result<Self> {
        Ok(Self { start: 0, end: file.metadata()?.len(), file: Arc::new(file) })
    }

    /// Appends to a temporary file, unless that would fill the disk. Blocks.
    pub fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let disk = rustix::fs::fstatvfs(&*self.file)?;
        // Skip the check for free space on a file system that reports no size at all.
        if disk.f_blocks > 0 && disk.f_bavail.saturating_mul(disk.f_frsize) < RESERVE_BYTES + bytes.len() as u64 {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.file().write_all(bytes)?;
        self.end += bytes.len() as u64;
        Ok(())
    }

    /// The whole file.
    pub fn file(&self) -> &File {
        &self.file
    }

    /// Another range of the same file.
    #[must_use]
    pub fn at(&self, start: u64, len: u64) -> Self {
        Self { file: Arc::clone(&self.file), start, end: start.saturating_add(len) }
    }

    /// How many bytes are unread.
    pub fn len(&self) -> u64 {
        self.end - self.start
    }

    /// Whether all bytes have been read.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Streams the section without blocking the caller.
    pub fn chunks(self) -> BoxStream<'static, io::Result<Bytes>> {
        let next = |mut rest: Self| async move {
            if rest.is_empty() {
                return Ok(None);
            }
            blocking(move || {
                let mut chunk = vec![0; rest.at_most(CHUNK_BYTES)];
                rest.read_exact(&mut chunk)?;
                Ok(Some((chunk.into(), rest)))
            })
            .await
        };
        stream::try_unfold(self, next).boxed()
    }

    fn at_most(&self, bytes: usize) -> usize {
        usize::try_from(self.len()).map_or(bytes, |len| len.min(bytes))
    }
}

impl Read for Section {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let wanted = self.at_most(buffer.len());
        let count = self.file.read_at(&mut buffer[..wanted], self.start)?;
        self.start += count as u64;
        Ok(count)
    }
}
