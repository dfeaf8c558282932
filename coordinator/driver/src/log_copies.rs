//! Copies the log of a step into the logs of the steps that reuse its result (P25, P26).
//!
//! A task reads the source log from its start, and hands it to the writer like output of a worker. The writer drops
//! bytes that it already has, so a new leader simply starts again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use longshore_protocol::event::AttemptId;
use longshore_protocol::output::Segment;
use longshore_protocol::{Attempt, ExecutionId, RunId};
use longshore_storage::logs::chunks::ChunkError;
use longshore_storage::logs::reader::LogReader;
use longshore_storage::store::log_rows::Selection;
use longshore_storage::store::{Store, StoreError};
use longshore_wire::logs::parts::LogPart;
use tokio::sync::{Semaphore, mpsc};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::Shared;
use crate::inputs::{LogPiece, TaskResult};
use crate::tasks::TaskHandles;

/// The maximum number of log pieces that are being read or are waiting for the writer. A limit is needed because ten
/// thousand steps may hit the cache at once, and each of them needs a copy of a log.
const PIECES_MAX: usize = 16;

/// The approximate size of one piece of a copied log. Reading stops after the page of log rows that reaches this size.
const PIECE_BYTES: usize = 256 * 1024;

/// The delay before a retry after a store or a disk has failed.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The logs that are being copied during this leader's term.
pub(crate) struct LogCopies {
    /// For each attempt that reuses a result: the run that it copies from, and a guard that cancels its task.
    open: BTreeMap<(ExecutionId, Attempt), (RunId, DropGuard)>,
    /// Copies that have no task yet: the destination log, the source log, and a token that is cancelled when the
    /// destination log closes.
    new: Vec<(AttemptId, AttemptId, CancellationToken)>,
    pieces: Arc<Semaphore>,
}

impl LogCopies {
    pub(crate) fn new() -> Self {
        Self { open: BTreeMap::new(), new: Vec::new(), pieces: Arc::new(Semaphore::new(PIECES_MAX)) }
    }

    pub(crate) fn add(&mut self, follower: AttemptId, log: AttemptId, tasks: &TaskHandles) {
        let closed = tasks.term.ended.child_token();
        self.open.insert((follower.execution, follower.attempt), (log.run, closed.clone().drop_guard()));
        self.new.push((follower, log, closed));
    }

    pub(crate) fn close(&mut self, follower: &AttemptId) {
        self.open.remove(&(follower.execution, follower.attempt));
    }

    pub(crate) fn reads_from(&self, run: RunId) -> bool {
        self.open.values().any(|(from, _)| *from == run)
    }

    /// Starts the new copies. Call this once the batch is saved: the source log may be created in that batch.
    pub(crate) fn start(&mut self, shared: &Shared, tasks: &TaskHandles) {
        // Open each store only once, so that it has one connection pool however many steps hit the cache.
        let mut others: BTreeMap<_, Option<Arc<dyn Store>>> = BTreeMap::new();
        for (follower, log, closed) in self.new.drain(..).filter(|(.., closed)| !closed.is_cancelled()) {
            let open = || Some(Arc::new(shared.history.as_ref()?.other_store(log.run)?) as Arc<dyn Store>);
            let other = others
                .entry(shared.history.as_ref().map(|history| history.store_file(log.run)))
                .or_insert_with(open)
                .clone();
            let may_retry = other.is_none();
            // If the source's store was deleted, read this process's store instead. The log is not there, so the copy
            // gets a gap.
            let store = other.unwrap_or_else(|| Arc::clone(&shared.store));
            let copy = LogCopy { shared: shared.clone(), store, follower, log, may_retry, whole: true };
            let copying = copy.run(Arc::clone(&self.pieces), tasks.reports.clone());
            tasks.term.tasks.spawn(closed.run_until_cancelled_owned(copying));
        }
    }
}

struct LogCopy {
    shared: Shared,
    store: Arc<dyn Store>,
    follower: AttemptId,
    log: AttemptId,
    /// Whether failed reads are retried. `false` for the store of another process, where a retry would not help.
    may_retry: bool,
    /// Whether the copy has no gap so far.
    whole: bool,
}

/// Whether the source log has more output after the piece that was just read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Rest {
    Stored,
    NotWritten,
    Unavailable,
    None,
}

impl LogCopy {
    async fn run(mut self, pieces: Arc<Semaphore>, writer: mpsc::Sender<TaskResult>) -> Option<()> {
        let AttemptId { run, execution, attempt } = self.log;
        let mut saved = self.shared.feed.subscribe_log(execution);
        let selection = Selection { run, execution: Some(execution), attempt: Some(attempt) };
        // Somebody may follow the copy.
        let _follower = self.shared.feed.followers.add(&selection);
        let mut reader = LogReader::new(Arc::clone(&self.store), self.shared.chunks.clone(), selection);
        loop {
            let permit = Arc::clone(&pieces).acquire_owned().await.ok()?;
            let mut segments = Vec::new();
            let rest = self.read(&mut reader, &mut segments).await.unwrap_or_else(|error| {
                tracing::warn!(%error, %run, "cannot read a log for a step that reuses another step's result");
                let is_damaged = matches!(error, ChunkError::Store(StoreError::Unreadable { .. }));
                let retries = self.may_retry && !is_damaged;
                self.whole &= retries;
                if retries { Rest::Unavailable } else { Rest::None }
            });
            let whole = (rest == Rest::None).then_some(self.whole);
            let piece = LogPiece { follower: self.follower.clone(), segments, whole, _permit: permit };
            if let Some(piece) = Some(piece).filter(|piece| whole.is_some() || !piece.segments.is_empty()) {
                writer.send(TaskResult::Copied(piece)).await.ok()?;
            }
            match rest {
                Rest::Stored => {}
                Rest::NotWritten => saved.changed().await.ok()?,
                Rest::Unavailable => tokio::time::sleep(RETRY_AFTER).await,
                Rest::None => return Some(()),
            }
        }
    }

    async fn read(&mut self, reader: &mut LogReader, segments: &mut Vec<Segment>) -> Result<Rest, ChunkError> {
        // Check whether the log is open before reading the lines: if the log is already closed, the read cannot miss a
        // line.
        let is_open = self.store.is_log_open(&self.log).await?;
        while segments.iter().map(Segment::weight).sum::<usize>() < PIECE_BYTES {
            let page = reader.next_parts().await?;
            if page.is_empty() {
                return Ok(if is_open { Rest::NotWritten } else { Rest::None });
            }
            for (_, part) in page {
                match part {
                    LogPart::Lines(lines) => segments.extend(lines.runs()?),
                    // Part of the source log is lost, so mark the copy as incomplete. The writer drops all output after
                    // the lost part, because the copy can have a gap only at its end.
                    LogPart::Gap { .. } => self.whole = false,
                    LogPart::Partial(_) | LogPart::End | LogPart::Idle => {}
                }
            }
        }
        Ok(Rest::Stored)
    }
}
