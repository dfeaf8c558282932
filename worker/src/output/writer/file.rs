//! The spool file while it is being written: frames are collected in memory and appended in one write.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use longshore_protocol::output::{Offsets, SEGMENT_BYTES_MAX, Segment, Stream};
use longshore_protocol::process::{blocking, watch};

use crate::disk::spool::{Author, Position, encode, encode_missing};
use crate::metrics::SPOOL_BYTES;
use crate::state::handle::SpoolProgress;

/// How many bytes of frames are collected before a write.
pub(super) const FRAMES_BYTES: usize = 1024 * 1024;

/// The most that one piece of output can add to the pending frames. Together with the unfinished line from the previous
/// piece, a piece makes at most two segments.
pub(super) const FRAMES_OF_A_PIECE_BYTES_MAX: usize = 2 * (SEGMENT_BYTES_MAX + 64);

pub(super) struct SpoolFile {
    path: PathBuf,
    /// The open file. It is only created for the first line, because creating and removing an empty file would take
    /// half the time of a step without output.
    pub(super) file: Option<Arc<File>>,
    pub(super) progress: watch::Sender<SpoolProgress>,
    /// INVARIANT: this is the position after the last complete frame in the file.
    written: Position,
    /// The position at which the file will end once the buffered frames are written.
    ahead: Position,
    /// The encoded frames that have not been written to the file yet.
    frames: Vec<u8>,
    /// A write failed, possibly halfway, so nothing more may be appended.
    broken: bool,
    /// How many bytes were written since the last sync.
    unsynced_bytes: u64,
}

impl SpoolFile {
    /// Opens the attempt's output file. If `found` is set, writing continues at the end of the file from before the
    /// worker's restart (P10). Otherwise any old file is deleted.
    pub(super) async fn open(
        path: &Path,
        found: Option<Position>,
        progress: watch::Sender<SpoolProgress>,
    ) -> io::Result<Self> {
        let existing = path.to_owned();
        let file = blocking(move || match found {
            Some(end) if end.byte > 0 => File::options().append(true).open(existing).map(Some),
            None if existing.try_exists()? => std::fs::remove_file(existing).map(|()| None),
            _ => Ok(None),
        });
        let end = found.unwrap_or_default();
        Ok(Self {
            path: path.to_owned(),
            file: file.await?.map(Arc::new),
            progress,
            written: end,
            ahead: end,
            frames: Vec::new(),
            broken: false,
            unsynced_bytes: 0,
        })
    }

    /// The position after the last complete frame in the file.
    pub(super) fn written(&self) -> Position {
        self.written
    }

    /// The size in bytes of the buffered frames that have not been written to the file yet.
    pub(super) fn pending_bytes(&self) -> usize {
        self.frames.len()
    }

    /// How many bytes the next sync has to write.
    pub(super) fn unsynced_bytes(&self) -> u64 {
        self.unsynced_bytes
    }

    /// How much disk space the spool takes once the pending frames are written.
    pub(super) fn held_ahead(&self) -> u64 {
        self.progress.borrow().held() + self.frames.len() as u64
    }

    /// Adds segments of output to the pending frames.
    pub(super) fn push(&mut self, runs: &mut Vec<Segment>, author: Author) {
        for run in runs.drain(..) {
            encode(&run, author, &mut self.frames);
            self.ahead.pass(&run, author);
        }
    }

    /// Counts bytes of a stream that were dropped (P15).
    pub(super) fn count_missing(&mut self, stream: Stream, bytes: u64) {
        *self.ahead.missing.of_mut(stream) += bytes;
    }

    /// Appends the pending frames to the file.
    pub(super) async fn write(&mut self) -> io::Result<()> {
        if self.broken {
            return Err(io::Error::other("an earlier write of the output failed"));
        }
        // Write one frame for all bytes that were dropped since the last write, after the output that was read before
        // them.
        for stream in [Stream::Stdout, Stream::Stderr] {
            let missing = self.ahead.missing.of(stream);
            if missing != self.written.missing.of(stream) {
                encode_missing(stream, missing, &mut self.frames);
            }
        }
        if self.frames.is_empty() {
            return Ok(());
        }
        debug_assert!(self.frames.len() <= FRAMES_BYTES + FRAMES_OF_A_PIECE_BYTES_MAX);
        // Mark the file as broken until the write succeeds, in case this future is dropped halfway.
        self.broken = true;
        self.unsynced_bytes += self.frames.len() as u64;
        // The buffer is freed after the write instead of being reused, so that a hundred quiet steps do not hold
        // memory.
        let file = self.file.clone();
        let path = self.path.clone();
        let frames = std::mem::take(&mut self.frames);
        let bytes = frames.len() as u64;
        let written = move || {
            let file = file.map_or_else(|| File::create(path).map(Arc::new), Ok)?;
            (&*file).write_all(&frames)?;
            Ok::<_, io::Error>(file)
        };
        self.file = Some(blocking(written).await?);
        self.broken = false;
        self.ahead.byte += bytes;
        self.written = self.ahead;
        metrics::gauge!(SPOOL_BYTES).increment(bytes as f64);
        // P16: tell the sender task how far it can read now.
        self.progress.send_modify(|progress| progress.written += bytes);
        Ok(())
    }

    /// Makes sure that everything written is on the disk. Returns the end of each stream.
    pub(super) async fn sync(&mut self) -> io::Result<Offsets> {
        if self.unsynced_bytes > 0
            && let Some(file) = self.file.clone()
        {
            blocking(move || file.sync_data()).await?;
            self.unsynced_bytes = 0;
        }
        Ok(self.written.offsets)
    }
}
