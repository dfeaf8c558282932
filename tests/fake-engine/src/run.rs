//! A started command: signals, output and exit. It does a supervisor's work, in memory.
//!
//! The command keeps running when its worker dies. Its output is kept until the worker acknowledges it (P16), and the
//! command blocks once [`KEPT_BYTES_MAX`] is reached. Without a supervisor no output is kept: it can be read only once,
//! and is lost if nobody is reading.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use longshore_engine::BootTime;
use longshore_engine::{CommandLease, EngineError, Exit, OUTPUT_PIECES_MAX, Piece, Running, Secret};
use longshore_protocol::output::{LINE_BYTES_MAX, Offsets, Stream};
use longshore_protocol::process::{wall_ms, watch};
use longshore_supervisor::mask::Masker;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// How many bytes of each stream are kept, as in the real supervisor. This must exceed the longest line, because a
/// worker acknowledges only whole lines.
const KEPT_BYTES_MAX: u64 = 1024 * 1024;
const _: () = assert!(KEPT_BYTES_MAX > LINE_BYTES_MAX as u64 + 1);

/// The state of one command. It exists until the next command starts or the container is cleaned.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) attempt: String,
    began: Instant,
    /// The time that a test has skipped.
    skipped: watch::Sender<Duration>,
    /// Turns true when TERM was sent.
    pub(crate) term: watch::Sender<bool>,
    pub(crate) kill: CancellationToken,
    /// P18: the command's lease, if it has one. Reset to `None` once the expiring lease has caused a SIGTERM.
    lease: watch::Sender<Option<CommandLease>>,
    out_of_lease: AtomicBool,
    direct: bool,
    kept: watch::Sender<Kept>,
    /// Mask secrets in standard output and standard error. `None` if the command has no secrets.
    maskers: Mutex<Option<[Masker; 2]>>,
}

#[derive(Debug, Default)]
struct Kept {
    /// The output that is not acknowledged, with the offset of each piece.
    pieces: VecDeque<(u64, Piece)>,
    written: Offsets,
    acknowledged: Offsets,
    /// Nobody reads the output, and it is thrown away.
    detached: bool,
    /// The number of the present connection. Earlier ones get nothing more.
    link: u64,
    /// How the command ended. Only the first value that is set counts.
    ended: Option<Result<Exit, EngineError>>,
    /// Whether all of the command's processes have ended.
    over: bool,
}

impl Kept {
    /// Returns the next piece of output after the offsets `from`, trimmed to start there, and the offsets at which that
    /// piece ends.
    fn after(&self, from: Offsets) -> Option<(Piece, Offsets)> {
        let (start, piece) = self.pieces.iter().find(|(start, piece)| {
            let end = start + piece.bytes.len() as u64;
            end > from.of(piece.stream)
        })?;
        let known = usize::try_from(from.of(piece.stream).saturating_sub(*start)).unwrap_or(usize::MAX);
        let rest = Piece { bytes: piece.bytes.slice(known..), ..piece.clone() };
        let mut to = from;
        *to.of_mut(piece.stream) = start + piece.bytes.len() as u64;
        Some((rest, to))
    }

    fn acknowledge(&mut self, to: Offsets) {
        for stream in [Stream::Stdout, Stream::Stderr] {
            let known = self.acknowledged.of_mut(stream);
            *known = to.of(stream).min(self.written.of(stream)).max(*known);
        }
        let acknowledged = self.acknowledged;
        self.pieces.retain(|(start, piece)| start + piece.bytes.len() as u64 > acknowledged.of(piece.stream));
    }
}

/// Ends a [`Run`] however its task ends, so that nobody waits for ever.
pub(crate) struct EndOnDrop(pub(crate) Arc<Run>);

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        self.0.kept.send_modify(|kept| kept.over = true);
    }
}

impl Run {
    pub(crate) fn new(attempt: String, direct: bool, lease: Option<CommandLease>, secrets: &[Secret]) -> Arc<Self> {
        let masker = || Masker::new(secrets.iter().map(|secret| secret.value.as_str()));
        Arc::new(Self {
            attempt,
            lease: watch::Sender::new(lease),
            out_of_lease: AtomicBool::new(false),
            began: Instant::now(),
            skipped: watch::Sender::default(),
            term: watch::Sender::new(false),
            kill: CancellationToken::new(),
            direct,
            kept: watch::Sender::default(),
            maskers: Mutex::new((!secrets.is_empty()).then(|| [masker(), masker()])),
        })
    }

    /// Called by the command to write output. Blocks while too much output is unacknowledged.
    pub(crate) async fn write(&self, stream: Stream, bytes: Bytes) {
        let len = bytes.len() as u64;
        let fits = |kept: &Kept| {
            let rest = kept.written.of(stream) - kept.acknowledged.of(stream);
            kept.detached || rest == 0 || rest + len <= KEPT_BYTES_MAX
        };
        // The channel cannot be closed, because `self` holds the sender.
        let _ = self.kept.subscribe().wait_for(fits).await;
        let masked = self.mask(stream, |masker| masker.push(&bytes));
        self.keep(stream, masked.unwrap_or(bytes));
    }

    /// Calls `mask` with the stream's masker. Returns `None` if the command has no secrets.
    fn mask(&self, stream: Stream, mask: impl FnOnce(&mut Masker) -> Vec<u8>) -> Option<Bytes> {
        let mut maskers = self.maskers.lock();
        Some(mask(&mut maskers.as_mut()?[usize::from(stream == Stream::Stderr)]).into())
    }

    fn keep(&self, stream: Stream, bytes: Bytes) {
        if bytes.is_empty() {
            return;
        }
        self.kept.send_modify(|kept| {
            let start = kept.written.of(stream);
            *kept.written.of_mut(stream) += bytes.len() as u64;
            if kept.detached {
                kept.acknowledge(kept.written);
            } else {
                kept.pieces.push_back((start, Piece { stream, at_ms: wall_ms(), bytes }));
            }
        });
    }

    /// Notes how the command ended, unless that is known already.
    pub(crate) fn end(&self, answer: Result<Exit, EngineError>) {
        for stream in [Stream::Stdout, Stream::Stderr] {
            self.keep(stream, self.mask(stream, Masker::finish).unwrap_or_default());
        }
        self.kept.send_modify(|kept| {
            kept.ended.get_or_insert(answer);
        });
    }

    /// How the command has ended.
    pub(crate) fn exit(&self) -> Option<Exit> {
        self.kept.borrow().ended.clone()?.ok()
    }

    /// The combined output of both streams. Only for commands whose output no worker reads.
    pub(crate) fn output(&self) -> Vec<u8> {
        self.kept.borrow().pieces.iter().flat_map(|(_, piece)| piece.bytes.to_vec()).collect()
    }

    /// Waits for the output that follows the first `at` bytes of both streams combined. Returns `None` at the end of
    /// the output. Only for commands whose output no worker reads.
    pub(crate) async fn output_from(&self, at: u64) -> Option<(Stream, Bytes)> {
        let mut changes = self.kept.subscribe();
        let kept = changes.wait_for(|kept| kept.over || kept.written.stdout + kept.written.stderr > at).await.ok()?;
        let mut skipped = usize::try_from(at).ok()?;
        kept.pieces.iter().find_map(|(_, piece)| {
            let rest = (skipped < piece.bytes.len()).then(|| (piece.stream, piece.bytes.slice(skipped..)));
            skipped = skipped.saturating_sub(piece.bytes.len());
            rest
        })
    }

    /// P18: extends the lease.
    pub(crate) fn extend(&self, dead_by: BootTime) {
        self.lease.send_modify(|lease| {
            if let Some(lease) = lease {
                lease.dead_by = lease.dead_by.max(dead_by);
            }
        });
    }

    /// P18: ends the command before its lease expires, with SIGTERM and, after the grace period, SIGKILL. Never
    /// returns.
    pub(crate) async fn keep_lease(&self) {
        let mut changes = self.lease.subscribe();
        let over = loop {
            // The channel cannot be closed, because `self` holds the sender.
            let lease = *changes.borrow_and_update();
            match lease {
                Some(lease) if lease.term_at() <= BootTime::now() => break lease,
                Some(lease) => {
                    let _ = tokio::time::timeout(lease.term_at().away(), changes.changed()).await;
                }
                None => return std::future::pending().await,
            }
        };
        self.out_of_lease.store(true, Ordering::Relaxed);
        // From here on the lease cannot be extended.
        self.lease.send_replace(None);
        if !over.grace.is_zero() {
            self.term.send_replace(true);
            tokio::time::sleep(over.dead_by.away()).await;
        }
        self.kill.cancel();
        std::future::pending::<()>().await;
    }

    /// Whether the command was stopped because its lease was expiring.
    pub(crate) fn is_out_of_lease(&self) -> bool {
        self.out_of_lease.load(Ordering::Relaxed)
    }

    /// How long the command has run, including time that a test has skipped.
    pub(crate) fn ran(&self) -> Duration {
        self.began.elapsed() + *self.skipped.borrow()
    }

    /// Pretends that the command has run for this much longer.
    pub(crate) fn skip(&self, time: Duration) {
        self.skipped.send_modify(|skipped| *skipped += time);
    }

    pub(crate) fn is_over(&self) -> bool {
        self.kept.borrow().over
    }

    /// Waits until all of the command's processes have ended.
    pub(crate) async fn over(&self) {
        let _ = self.kept.subscribe().wait_for(|kept| kept.over).await;
    }

    /// Whether the output from `have` on is still here.
    pub(crate) fn reaches_back_to(&self, have: Offsets) -> bool {
        let kept = self.kept.borrow();
        [Stream::Stdout, Stream::Stderr]
            .into_iter()
            .all(|stream| (kept.acknowledged.of(stream)..=kept.written.of(stream)).contains(&have.of(stream)))
    }

    /// Connects a worker, which gets the output from `have` on, and the exit. The connection ends when that worker
    /// dies, or another one connects. `fault` replaces the exit.
    pub(crate) fn link(self: &Arc<Self>, have: Offsets, fault: Option<EngineError>) -> Running {
        let (pieces, output) = mpsc::channel(OUTPUT_PIECES_MAX);
        let (answer, exit) = oneshot::channel();
        let (spooled, acknowledged) = watch::channel(have);
        let mut number = 0;
        self.kept.send_modify(|kept| {
            kept.acknowledge(have);
            kept.link += 1;
            number = kept.link;
        });
        let run = Arc::clone(self);
        // Spawn on the worker's own runtime, so that the connection dies with the worker.
        longshore_protocol::process::spawn(async move {
            let _detach = DetachOnDrop(Arc::clone(&run));
            tokio::select! {
                biased;
                () = run.take_acknowledgements(acknowledged) => {}
                ended = run.talk(number, have, pieces) => if let Some(ended) = ended {
                    // The caller may be gone.
                    let _ = answer.send(fault.map_or(ended, Err));
                },
            }
        });
        Running { exit, output, spooled }
    }

    async fn take_acknowledgements(&self, mut acknowledged: watch::Receiver<Offsets>) {
        while acknowledged.changed().await.is_ok() {
            let to = *acknowledged.borrow_and_update();
            if !self.direct {
                self.kept.send_modify(|kept| kept.acknowledge(to));
            }
        }
        std::future::pending::<()>().await;
    }

    /// Sends the output, and returns how the command ended; `None` if another worker has connected.
    async fn talk(
        &self,
        number: u64,
        mut at: Offsets,
        pieces: mpsc::Sender<Piece>,
    ) -> Option<Result<Exit, EngineError>> {
        let mut listened_to = true;
        loop {
            let next = |kept: &Kept| kept.after(at).filter(|_| listened_to);
            let mut changes = self.kept.subscribe();
            let something =
                |kept: &Kept| kept.link != number || next(kept).is_some() || (kept.over && kept.ended.is_some());
            let found = {
                let kept = changes.wait_for(something).await.ok()?;
                if kept.link != number {
                    return None;
                }
                next(&kept).ok_or_else(|| kept.ended.clone())
            };
            match found {
                Ok((piece, to)) => {
                    listened_to = pieces.send(piece).await.is_ok();
                    at = to;
                    if self.direct {
                        self.kept.send_modify(|kept| {
                            kept.detached |= !listened_to;
                            kept.acknowledge(if listened_to { to } else { kept.written });
                        });
                    }
                }
                Err(ended) => return ended,
            }
        }
    }
}

/// Without a supervisor, unread output is lost.
struct DetachOnDrop(Arc<Run>);

impl Drop for DetachOnDrop {
    fn drop(&mut self) {
        if self.0.direct {
            self.0.kept.send_modify(|kept| {
                kept.detached = true;
                kept.acknowledge(kept.written);
            });
        }
    }
}
