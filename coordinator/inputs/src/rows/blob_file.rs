//! A file that is hashed while it is written.

use std::fs::File;
use std::io::{self, BufWriter, Seek as _, Write};
use std::path::Path;

use longshore_protocol::{Blob, BlobHash};

/// The size of the write buffer. A large buffer keeps the number of system calls low.
const BUFFER_BYTES: usize = 256 * 1024;

pub(super) struct BlobFile {
    file: BufWriter<File>,
    hasher: blake3::Hasher,
}

impl BlobFile {
    pub(super) fn new(dir: &Path) -> io::Result<Self> {
        let file = BufWriter::with_capacity(BUFFER_BYTES, tempfile::tempfile_in(dir)?);
        Ok(Self { file, hasher: blake3::Hasher::new() })
    }

    pub(super) fn bytes(&self) -> u64 {
        self.hasher.count()
    }

    /// Finishes writing. Returns the blob's hash and size, and the file rewound to its start.
    pub(super) fn finish(self) -> io::Result<(Blob, File)> {
        let mut file = self.file.into_inner().map_err(io::IntoInnerError::into_error)?;
        file.rewind()?;
        Ok(((BlobHash::finish(&self.hasher), self.hasher.count()), file))
    }
}

impl Write for BlobFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.file.write(bytes)?;
        self.hasher.update(&bytes[..written]);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}
