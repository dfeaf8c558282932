//! Copies a command's output from the Engine to its reader.

use std::collections::VecDeque;
use std::pin::Pin;
use std::time::Duration;

use bollard::container::LogOutput;
use bollard::errors::Error as ClientError;
use futures_util::stream::{Stream as Frames, StreamExt};
use longshore_engine::Piece;
use longshore_engine::clock;
use longshore_protocol::output::Stream;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// The most bytes in one piece of output, as [`Running::output`](longshore_engine::Running) promises.
const PIECE_BYTES_MAX: usize = 64 * 1024;

/// How long to wait for more output after the command's exit. The Engine closes the output before it reports the exit,
/// so it already has the rest in memory. This much silence therefore means that the connection is dead. The wait is
/// shorter than most steps' timeouts, because a step's timeout would count as the user's failure.
const REST: Duration = Duration::from_secs(20);

/// How long the Engine keeps reading a command's pipes after the command has ended. Output that it could not deliver by
/// then is discarded (moby `daemon/monitor.go`, `StreamConfig.Wait`). Version 20.10.24 was seen to wait for the client
/// instead, while holding the container's lock, which also blocks commits of other containers. In both cases, the
/// worker must read the output without pausing.
const ENGINE_PATIENCE: Duration = Duration::from_secs(2);

/// How much of a stream the Engine buffers before it stops reading the pipe (moby `ioutils.BytesPipe`,
/// `blockThreshold`). If less than this arrives after the command's exit, the buffer was not full, so no output was
/// lost.
const ENGINE_BUFFER_BYTES: usize = 1_000_000;

/// The most output that can be in transit when a command ends. For each stream, that is 64 KiB in the pipe and 32 KiB
/// in a copy buffer, plus a margin. If we read this much in the last two seconds, the Engine has reached the end of the
/// output.
const PIPES_BYTES_MAX: usize = 1024 * 1024;

pub(super) type AttachedFrames = Pin<Box<dyn Frames<Item = Result<LogOutput, ClientError>> + Send>>;

/// How the output ended.
pub(super) enum OutputEnd {
    Complete,
    /// The stream broke, or its last part may be missing. The command's exit code is not used in this case.
    Broken(String),
    /// Nobody reads the output any more.
    Unwanted,
}

/// Copies output frames from the Engine to their reader, and buffers at most one frame.
pub(super) struct OutputCopy {
    frames: AttachedFrames,
    /// Pieces that the reader has not read yet. They are kept here because the `run` method can be cancelled at any
    /// await.
    held: VecDeque<Piece>,
    /// How many bytes were read from the Engine, in buckets of a tenth of [`ENGINE_PATIENCE`].
    read: VecDeque<(Instant, usize)>,
}

impl OutputCopy {
    pub(super) fn new(frames: AttachedFrames) -> Self {
        Self { frames, held: VecDeque::new(), read: VecDeque::new() }
    }

    /// Closes the connection. The Engine throws away what is written from now on.
    pub(super) fn detach(&mut self) {
        self.frames = Box::pin(futures_util::stream::empty());
        self.held.clear();
    }

    /// Copies output until the streams end. This method is cancel-safe, and can be called again without losing output.
    pub(super) async fn run(&mut self, output: &mpsc::Sender<Piece>) -> OutputEnd {
        loop {
            if let Some(end) = self.hand_over(output).await {
                return end;
            }
            let frame = tokio::select! {
                frame = self.frames.next() => frame,
                () = output.closed() => return OutputEnd::Unwanted,
            };
            if let Some(end) = self.take(frame) {
                return end;
            }
        }
    }

    /// Copies the remaining output after the command has ended. Returns [`Broken`](OutputEnd::Broken) if we read so
    /// slowly that the Engine may have discarded the last part of a stream.
    pub(super) async fn run_after_exit(&mut self, output: &mpsc::Sender<Piece>) -> OutputEnd {
        let exited = Instant::now();
        let read_in_time: usize =
            self.read.iter().filter(|(at, _)| exited - *at <= ENGINE_PATIENCE).map(|(_, bytes)| bytes).sum();
        let mut rest = [0; 2];
        loop {
            if let Some(end) = self.hand_over(output).await {
                return end;
            }
            let Ok(frame) = tokio::time::timeout(REST, self.frames.next()).await else {
                return OutputEnd::Broken("the command exited, but the Engine did not close its output".to_owned());
            };
            match self.take(frame) {
                None => {
                    for piece in &self.held {
                        rest[usize::from(piece.stream == Stream::Stderr)] += piece.bytes.len();
                    }
                }
                Some(OutputEnd::Complete)
                    if read_in_time < PIPES_BYTES_MAX && rest.iter().any(|n| *n > ENGINE_BUFFER_BYTES) =>
                {
                    return OutputEnd::Broken(
                        "the output was not read within two seconds of the command's end: the Engine may have \
                         thrown away the last of it"
                            .to_owned(),
                    );
                }
                Some(end) => return end,
            }
        }
    }

    /// Sends the buffered pieces to the reader. Waits while the reader is behind, so that the command eventually blocks
    /// on its pipe.
    async fn hand_over(&mut self, output: &mpsc::Sender<Piece>) -> Option<OutputEnd> {
        while !self.held.is_empty() {
            match output.reserve().await {
                Ok(permit) => permit.send(self.held.pop_front()?),
                Err(_) => return Some(OutputEnd::Unwanted),
            }
        }
        None
    }

    /// Splits an output frame into pieces and buffers them. If the stream has ended instead, returns how it ended.
    fn take(&mut self, frame: Option<Result<LogOutput, ClientError>>) -> Option<OutputEnd> {
        let (stream, mut bytes) = match frame {
            None => return Some(OutputEnd::Complete),
            Some(Ok(LogOutput::StdOut { message })) => (Stream::Stdout, message),
            Some(Ok(LogOutput::StdErr { message })) => (Stream::Stderr, message),
            // The stream broke in the middle of a frame. Without a TTY, bollard returns these variants for an
            // incomplete frame.
            Some(Ok(LogOutput::Console { .. } | LogOutput::StdIn { .. })) => {
                return Some(OutputEnd::Broken("the Engine's output stream ended unexpectedly".into()));
            }
            Some(Err(error)) => return Some(OutputEnd::Broken(format!("the output stream was interrupted: {error}"))),
        };
        self.note_read(bytes.len());
        let at_ms = clock::now_ms();
        while !bytes.is_empty() {
            let piece = bytes.split_to(bytes.len().min(PIECE_BYTES_MAX));
            self.held.push_back(Piece { stream, at_ms, bytes: piece });
        }
        None
    }

    fn note_read(&mut self, bytes: usize) {
        let now = Instant::now();
        match self.read.back_mut() {
            Some((at, sum)) if now - *at < ENGINE_PATIENCE / 10 => *sum += bytes,
            _ => self.read.push_back((now, bytes)),
        }
        while self.read.front().is_some_and(|(at, _)| now - *at > 2 * ENGINE_PATIENCE) {
            self.read.pop_front();
        }
    }
}
