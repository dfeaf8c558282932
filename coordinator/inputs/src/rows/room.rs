//! The disk space and the work that reading a data file may take.

use std::fs::File;
use std::io::{self, Read, Seek as _, Write as _};
use std::ops::Range;
use std::path::Path;

use super::error::RowsError;

/// How much is copied at a time. A large buffer keeps the number of system calls low.
const PIECE_BYTES: u64 = 256 * 1024;

/// Where blobs are written, and how much may be read and written.
#[derive(Clone, Copy)]
pub(crate) struct Room<'a> {
    pub(crate) scratch: &'a Path,
    /// The size limit for the decompressed file, and for each blob.
    pub(crate) bytes_max: u64,
    /// Charges a number of bytes to the work budget. Fails when the budget is used up.
    pub(crate) spend: &'a dyn Fn(u64) -> io::Result<()>,
}

impl Room<'_> {
    /// Charges `bytes` to the budget. `total` is the file's size including those bytes.
    pub(super) fn take(self, bytes: u64, total: u64) -> Result<(), String> {
        if total > self.bytes_max {
            return Err(format!("the rows have more than {} bytes; divide them among several steps", self.bytes_max));
        }
        (self.spend)(bytes).map_err(|error| error.to_string())
    }

    /// Creates an anonymous temporary file, so that nothing is left if this process is killed.
    pub(super) fn new_file(self) -> Result<File, RowsError> {
        tempfile::tempfile_in(self.scratch).map_err(RowsError::Write)
    }

    /// Copies a stream to a file's current position, and returns the byte range that it occupies in the file.
    pub(super) fn append(self, mut from: impl Read, to: &mut File) -> Result<Range<u64>, RowsError> {
        let start = to.stream_position().map_err(RowsError::Write)?;
        let mut end = start;
        let mut piece = Vec::new();
        while from.by_ref().take(PIECE_BYTES).read_to_end(&mut piece).map_err(RowsError::Read)? > 0 {
            end += piece.len() as u64;
            self.take(piece.len() as u64, end).map_err(RowsError::of_file)?;
            to.write_all(&piece).map_err(RowsError::Write)?;
            piece.clear();
        }
        Ok(start..end)
    }
}
