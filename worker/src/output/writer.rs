//! Writes a command's output to the spool: cut into lines, written, and only then acknowledged to the supervisor (P16).

mod file;

use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::sync::Arc;

use longshore_engine::clock::now_ms;
use longshore_engine::{OUTPUT_PIECES_MAX, Piece};
use longshore_protocol::output::{Offsets, Segment, Stream};
use longshore_protocol::process::watch;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use self::file::{FRAMES_BYTES, FRAMES_OF_A_PIECE_BYTES_MAX, SpoolFile};
use super::lines::LineSplitter;
use super::partial::PartialLines;
use crate::disk::space::Share;
use crate::disk::spool::{Author, Position};
use crate::metrics::OUTPUT_BYTES;
use crate::state::handle::SpoolProgress;

/// A command that prints fast waits for a disk sync after this many bytes. Otherwise one sync would write up to a
/// gigabyte, and every other sync on that disk would wait behind it. A disk takes a few milliseconds to write this
/// much.
const UNSYNCED_BYTES_MAX: u64 = 2 * 1024 * 1024;

/// How much of the latest output is kept in memory. A screen or two is enough to tell why a command failed.
const TAIL_BYTES: usize = 8 * 1024;

/// Writes the output of one attempt to its spool.
pub(crate) struct SpoolWriter {
    file: SpoolFile,
    splitters: [(Stream, LineSplitter); 2],
    limits: OutputLimits,
    /// The attempt's share of the space for all spools.
    share: Arc<Share>,
    /// Bytes of the command's output that were accepted.
    accepted: u64,
    partials: PartialLines,
    tail: VecDeque<u8>,
    /// P14: the spool may have lost its end. It then takes no notes, because the coordinator may have stored other
    /// output at their offsets, and would keep only a part of them.
    pub(crate) end_unknown: bool,
}

/// P15: how much output a step may have.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OutputLimits {
    /// The maximum disk space of the step's spool, in bytes.
    pub(crate) held: u64,
    /// The maximum total size of the command's output, in bytes.
    pub(crate) total: u64,
}

impl SpoolWriter {
    /// Opens the attempt's output file. If `found` is set, writing continues at the end of the file from before the
    /// worker's restart (P10). Otherwise any old file is deleted.
    pub(crate) async fn open(
        path: &Path,
        found: Option<Position>,
        progress: watch::Sender<SpoolProgress>,
        share: Arc<Share>,
        limits: OutputLimits,
    ) -> io::Result<Self> {
        let file = SpoolFile::open(path, found, progress).await?;
        let end = file.written();
        let splitter = |stream| (stream, LineSplitter::at(stream, end.offsets.of(stream)));
        let splitters = [Stream::Stdout, Stream::Stderr].map(splitter);
        // Once output was dropped, nothing more is accepted: a log has at most one gap, at its end.
        let accepted = if end.missing.total() > 0 { limits.total } else { end.command_output().total() };
        let (partials, tail) = (PartialLines::default(), VecDeque::new());
        Ok(Self { file, splitters, limits, share, accepted, partials, tail, end_unknown: false })
    }

    /// Makes the writer also publish unfinished lines to `partials`.
    pub(crate) fn showing(self, partials: watch::Sender<Vec<Segment>>) -> Self {
        Self { partials: PartialLines::new(partials), ..self }
    }

    /// Writes a command's output until both streams have ended. Once `stop_reading` is cancelled, it only writes what
    /// it has received already.
    ///
    /// `acked` is told how much of the command's output is on the disk (P16), in whole lines. If there is no space, the
    /// command waits for space. The wait ends when `over` is cancelled, because the command has then ended and little
    /// more output can come. Without `over` the output is dropped instead. Only a supervisor can make a command wait,
    /// and an Engine whose output nobody reads blocks its other calls (`docs/containers.md`).
    pub(crate) async fn write_all(
        &mut self,
        mut output: mpsc::Receiver<Piece>,
        acked: &watch::Sender<Offsets>,
        over: Option<&CancellationToken>,
        stop_reading: CancellationToken,
    ) -> io::Result<()> {
        let mut pieces = Vec::with_capacity(OUTPUT_PIECES_MAX);
        self.file.progress.send_modify(|progress| progress.can_wait = over.is_some());
        loop {
            tokio::select! {
                biased;
                // All pieces that are waiting go to the disk in one write.
                count = output.recv_many(&mut pieces, OUTPUT_PIECES_MAX) => {
                    if count == 0 {
                        return Ok(());
                    }
                    self.write_pieces(&mut pieces, acked, over).await?;
                }
                // Close the channel from this side. The Engine is lost: no more output comes, and the sending end may
                // never close.
                () = stop_reading.cancelled(), if !output.is_closed() => output.close(),
                () = self.partials.due() => {}
            }
            self.partials.update(&self.splitters, now_ms());
        }
    }

    async fn write_pieces(
        &mut self,
        pieces: &mut Vec<Piece>,
        acked: &watch::Sender<Offsets>,
        over: Option<&CancellationToken>,
    ) -> io::Result<()> {
        for piece in pieces.drain(..) {
            metrics::counter!(OUTPUT_BYTES, "stream" => piece.stream.word()).increment(piece.bytes.len() as u64);
            if self.accepted < self.limits.total && !self.has_space() {
                self.flush(acked).await?;
                if !self.wait_for_space(over).await {
                    self.accepted = self.accepted.max(self.limits.total);
                }
            }
            self.add(piece);
            if self.file.pending_bytes() >= FRAMES_BYTES {
                self.flush(acked).await?;
            }
            if let Some(over) = over.filter(|_| self.file.unsynced_bytes() >= UNSYNCED_BYTES_MAX) {
                // Stop waiting for the sync when the command ends. The last output of a command that has ended must not
                // wait for a slow disk.
                over.run_until_cancelled(self.file.sync()).await.transpose()?;
            }
        }
        self.flush(acked).await
    }

    /// Adds a piece to the pending frames. Drops what exceeds the total limit.
    fn add(&mut self, Piece { stream, at_ms, bytes }: Piece) {
        self.tail.extend(&bytes[bytes.len().saturating_sub(TAIL_BYTES)..]);
        self.tail.drain(..self.tail.len().saturating_sub(TAIL_BYTES));
        let allowed = usize::try_from(self.limits.total.saturating_sub(self.accepted)).unwrap_or(usize::MAX);
        let (accepted, dropped) = bytes.split_at(bytes.len().min(allowed));
        self.accepted += accepted.len() as u64;
        let mut runs = Vec::new();
        self.splitter(stream).push(at_ms, accepted, &mut runs);
        if !dropped.is_empty() {
            // End the current line, so that all accepted output comes before the gap of dropped output.
            self.splitter(stream).finish(at_ms, &mut runs);
        }
        self.file.push(&mut runs, Author::Command);
        if !dropped.is_empty() {
            self.file.count_missing(stream, dropped.len() as u64);
        }
    }

    async fn flush(&mut self, acked: &watch::Sender<Offsets>) -> io::Result<()> {
        self.file.write().await?;
        acked.send_replace(self.file.written().command_output());
        Ok(())
    }

    /// Writes a line from the worker to the log's standard error, to explain why the step ended as it did.
    pub(crate) async fn note(&mut self, text: &str) -> io::Result<()> {
        if self.end_unknown {
            return Ok(());
        }
        let at_ms = now_ms();
        let mut runs = Vec::new();
        // Put the note on its own line, even if the command's last line has no newline.
        self.splitter(Stream::Stderr).finish(at_ms, &mut runs);
        self.file.push(&mut runs, Author::Command);
        self.splitter(Stream::Stderr).push(at_ms, format!("longshore: {text}\n").as_bytes(), &mut runs);
        self.file.push(&mut runs, Author::Worker);
        self.file.write().await
    }

    /// Call when the command will write no more. Writes any final lines that have no newline.
    pub(crate) async fn close(&mut self) -> io::Result<()> {
        self.partials.end();
        let at_ms = now_ms();
        let mut runs = Vec::new();
        for (_, splitter) in &mut self.splitters {
            splitter.finish(at_ms, &mut runs);
        }
        self.file.push(&mut runs, Author::Command);
        self.file.write().await
    }

    /// Ends both streams and makes sure that everything is on the disk. Returns the final offsets (P14).
    pub(crate) async fn finish(&mut self) -> io::Result<Offsets> {
        self.close().await?;
        let missing = self.file.written().missing;
        if missing.total() > 0 {
            // P15: a note at the gap says how much output is missing, and the step's outcome does not change. The
            // streams end after this note.
            let Offsets { stdout, stderr } = missing;
            self.note(&format!("the output was too long: {stdout} bytes of stdout and {stderr} of stderr are missing"))
                .await?;
        }
        // Sync so that the output survives a power loss. A crash of the worker alone loses nothing that was written.
        // Earlier syncs are not needed for durability, because an unfinished attempt does not survive a crash of its
        // host anyway.
        self.file.sync().await
    }

    /// The limit on the command's whole output, if the command has exceeded that limit.
    pub(crate) fn exceeded_limit(&self) -> Option<u64> {
        let end = self.file.written();
        let printed = end.command_output().total() + end.missing.total();
        (end.missing.total() > 0 && printed > self.limits.total).then_some(self.limits.total)
    }

    /// The end of what the command has printed, on both streams.
    pub(crate) fn tail(&mut self) -> &[u8] {
        self.tail.make_contiguous()
    }

    /// How much of each stream is on the disk.
    pub(crate) fn written(&self) -> Offsets {
        self.file.written().offsets
    }

    fn splitter(&mut self, stream: Stream) -> &mut LineSplitter {
        match stream {
            Stream::Stdout => &mut self.splitters[0].1,
            Stream::Stderr => &mut self.splitters[1].1,
        }
    }
}

/// P15: methods that reserve spool space for the next piece of output.
impl SpoolWriter {
    /// Whether one more piece of output fits within both the step's own disk limit and the limit that all steps share.
    fn has_space(&self) -> bool {
        !self.is_full() && self.share.try_reserve(self.bytes_with_next_piece())
    }

    fn is_full(&self) -> bool {
        self.file.held_ahead() >= self.limits.held
    }

    fn bytes_with_next_piece(&self) -> u64 {
        self.file.held_ahead() + FRAMES_OF_A_PIECE_BYTES_MAX as u64
    }

    /// Waits for space if the command can wait. `false` if the next piece must be dropped.
    async fn wait_for_space(&self, over: Option<&CancellationToken>) -> bool {
        let Some(over) = over else { return self.has_space() };
        // P15: set the flag, so that `longshore why` can show that the step is waiting.
        self.file.progress.send_modify(|progress| progress.waiting = true);
        let space = self.until_space(over).await;
        self.file.progress.send_modify(|progress| progress.waiting = false);
        space
    }

    async fn until_space(&self, over: &CancellationToken) -> bool {
        let mut progress = self.file.progress.subscribe();
        // Create the future once, outside the loop, so that the step keeps its place in the queue. The amount that it
        // needs does not change.
        let mut reserved = std::pin::pin!(self.share.reserve(self.bytes_with_next_piece()));
        // Space that the step frees itself may be enough, even if other steps are ahead of it in the queue.
        while !over.is_cancelled() && !self.has_space() {
            if progress.borrow_and_update().cannot_free {
                return false;
            }
            let is_full = self.is_full();
            tokio::select! {
                biased;
                changed = progress.changed() => if changed.is_err() { break },
                () = &mut reserved, if !is_full => break,
                () = over.cancelled() => {}
            }
        }
        true
    }
}

#[cfg(test)]
mod tests;
