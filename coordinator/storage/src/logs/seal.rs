//! Sealing replaces a log's rows with chunks. A row costs some hundred bytes however little it holds, and a chunk costs
//! about its compressed lines.
//!
//! The writer's [`Sealer`] counts the rows and says which logs are due. A task then runs [`seal`] for many logs at once,
//! and the writer saves the chunks.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use longshore_protocol::RunId;
use longshore_protocol::event::AttemptId;
use longshore_protocol::process::blocking;
use longshore_wire::logs::packed::{Chunk, UnreadableLog, unpack};

use super::chunks::{CHUNK_BYTES, ChunkError, ChunkFiles};
use crate::store::Store;
use crate::store::batch::ChunkRow;
use crate::store::log_rows::{UNSEALED_ROWS_MAX, UnsealedRows};

/// The most rows in a chunk. A log that grows slowly gets there in minutes, and would need hours for [`CHUNK_BYTES`].
const CHUNK_ROWS: u64 = 256;

/// A closed log with fewer rows than this stays as it is, because a chunk takes as much space as a row or two.
const CLOSED_ROWS_MIN: u64 = 4;

/// A chunk of less than [`CHUNK_BYTES`] that compresses to at most this size stays in the database. A file for each short log would
/// cost an inode or a request to a bucket.
const SMALL_BYTES_MAX: usize = 32 * 1024;

/// How many tasks seal logs at once. Each holds its logs' lines in memory, and uses one of the store's connections.
const TASKS_MAX: usize = 2;

/// About how much one task seals. The transaction that saves its chunks deletes as many rows.
const TASK_SIZE: Size = Size { rows: 4_096, weight: 4 * CHUNK_BYTES };

/// How long a task waits after a failure, before it makes room for the next task.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// The size of some rows of a log.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Size {
    pub(super) rows: u64,
    pub(super) weight: u64,
}

impl Size {
    const CHUNK: Self = Self { rows: CHUNK_ROWS, weight: CHUNK_BYTES };

    pub(super) fn add(&mut self, more: Self) {
        self.rows += more.rows;
        self.weight += more.weight;
    }

    fn fills(self, limit: Self) -> bool {
        self.rows >= limit.rows || self.weight >= limit.weight
    }
}

/// Decides which logs are sealed next.
#[derive(Debug, Default)]
pub struct Sealer {
    /// The logs that have rows. A closed log stays until it is sealed.
    logs: BTreeMap<AttemptId, Unsealed>,
    /// The logs that wait for a task, in the order in which they became due.
    due: VecDeque<AttemptId>,
    tasks: usize,
}

#[derive(Debug, Default)]
struct Unsealed {
    /// The rows that this leader has written. Those of earlier leaders are not counted, so that a new leader need not
    /// read any. They are sealed with the next chunk.
    size: Size,
    /// How many rows earlier leaders may have left, up to the number that a task reads.
    older_rows: u64,
    is_closed: bool,
    /// Whether the log is in `due`, or a task has it.
    is_ordered: bool,
}

/// A request to seal one log.
#[derive(Clone, Debug)]
pub struct SealOrder {
    claim: AttemptId,
    /// Whether all rows of the log are saved, so that the last chunk may be a short one.
    is_closed: bool,
}

/// The result of one [`SealOrder`]. It has no chunks if sealing has failed.
#[derive(Debug)]
pub struct Sealed {
    order: SealOrder,
    chunks: Vec<ChunkRow>,
    /// Whether the log has rows that the task has not read.
    has_more: bool,
}

impl Sealer {
    /// Takes over a log in which earlier leaders have stored this many lines.
    pub(super) fn inherit(&mut self, claim: &AttemptId, lines: u64) {
        if lines > 0 {
            self.logs.entry(claim.clone()).or_default().older_rows = lines.min(UNSEALED_ROWS_MAX as u64);
        }
    }

    /// Counts new rows of a log.
    pub(super) fn add(&mut self, claim: &AttemptId, rows: Size) {
        if rows.rows > 0 {
            self.logs.entry(claim.clone()).or_default().size.add(rows);
            self.check(claim);
        }
    }

    pub(super) fn close(&mut self, claim: &AttemptId) {
        if let Some(log) = self.logs.get_mut(claim) {
            log.is_closed = true;
            self.check(claim);
        }
    }

    /// Queues a log that is due, and forgets a closed log that is not.
    fn check(&mut self, claim: &AttemptId) {
        let Some(log) = self.logs.get_mut(claim).filter(|log| !log.is_ordered) else { return };
        let is_worth_a_chunk =
            log.size.rows + log.older_rows >= CLOSED_ROWS_MIN || log.size.weight > SMALL_BYTES_MAX as u64;
        if log.size.fills(Size::CHUNK) || (log.is_closed && is_worth_a_chunk) {
            log.is_ordered = true;
            self.due.push_back(claim.clone());
        } else if log.is_closed {
            self.logs.remove(claim);
        }
    }

    /// The orders for another task, if logs are due and there is room for one. Call this only when all rows are saved.
    /// The task's result must be passed to [`finish`](Self::finish).
    pub fn next_task(&mut self) -> Option<Vec<SealOrder>> {
        if self.tasks == TASKS_MAX || self.due.is_empty() {
            return None;
        }
        self.tasks += 1;
        let mut orders = Vec::new();
        let mut size = Size::default();
        while let Some(claim) = self.due.pop_front_if(|_| !size.fills(TASK_SIZE)) {
            let log = &self.logs[&claim];
            size.add(log.size);
            size.rows += log.older_rows;
            orders.push(SealOrder { is_closed: log.is_closed, claim });
        }
        Some(orders)
    }

    /// Takes the result of a task. The caller must save the returned chunks before it asks for the next task.
    pub fn finish(&mut self, results: Vec<Sealed>) -> Vec<ChunkRow> {
        self.tasks -= 1;
        let mut all = Vec::new();
        for Sealed { order: SealOrder { claim, is_closed }, chunks, has_more } in results {
            let Some(log) = self.logs.get_mut(&claim) else { continue };
            log.is_ordered = has_more;
            for chunk in &chunks {
                log.size.rows = log.size.rows.saturating_sub(chunk.rows.len() as u64);
                log.size.weight = log.size.weight.saturating_sub(chunk.weight);
            }
            if has_more {
                self.due.push_back(claim);
            } else if is_closed {
                self.logs.remove(&claim);
            } else if log.is_closed || !chunks.is_empty() {
                // After a failure, an open log waits for its next row.
                self.check(&claim);
            }
            all.extend(chunks);
        }
        all
    }

    /// Whether logs are waiting for a task.
    pub fn has_due(&self) -> bool {
        !self.due.is_empty()
    }

    /// Whether a log of this run may still get a chunk, which would outlive the run if that were deleted now.
    pub fn is_sealing(&self, run: RunId) -> bool {
        self.logs.range(AttemptId::all_of(run)).next().is_some()
    }
}

/// Packs the saved rows of some logs into chunks, and writes the files of the large ones. A chunk takes effect once the
/// writer has saved it. The lines of a log that cannot be sealed stay in their rows.
pub async fn seal(store: &dyn Store, files: &ChunkFiles, orders: Vec<SealOrder>) -> Vec<Sealed> {
    let logs: Vec<AttemptId> = orders.iter().map(|order| order.claim.clone()).collect();
    let mut found = store.unsealed_rows(&logs).await.unwrap_or_else(|error| {
        tracing::error!(%error, "cannot read logs to seal them; their lines stay in the database");
        BTreeMap::new()
    });
    if found.is_empty() {
        tokio::time::sleep(RETRY_AFTER).await;
        return orders.into_iter().map(|order| Sealed { order, chunks: Vec::new(), has_more: true }).collect();
    }
    let packed = blocking(move || {
        let pack_log = |order: SealOrder| {
            let rows = found.remove(&order.claim).unwrap_or_default();
            (rows.has_more, pack(&order, rows), order)
        };
        orders.into_iter().map(pack_log).collect::<Vec<_>>()
    });
    let mut results = Vec::new();
    let mut has_failed = false;
    for (has_more, chunks, order) in packed.await {
        match async { write_files(files, chunks?).await }.await {
            Ok(chunks) => results.push(Sealed { order, chunks, has_more }),
            Err(error) => {
                tracing::error!(%error, run = %order.claim.run, "cannot seal a log; its lines stay in the database");
                results.push(Sealed { order, chunks: Vec::new(), has_more: false });
                has_failed = true;
            }
        }
    }
    if has_failed {
        tokio::time::sleep(RETRY_AFTER).await;
    }
    results
}

/// Packs as many chunks as the rows fill, and for a closed log the remaining rows too.
///
/// INVARIANT: where a chunk ends depends only on the log. A file is named after its first line, and a deposed leader may
/// still write it.
fn pack(
    order: &SealOrder,
    UnsealedRows { is_of_data_row, rows, has_more }: UnsealedRows,
) -> Result<Vec<ChunkRow>, UnreadableLog> {
    let mut chunks = Vec::new();
    let mut rest = rows.into_iter().peekable();
    while rest.peek().is_some() {
        let mut content = Chunk::default();
        let mut rows = Vec::new();
        let mut size = Size::default();
        while let Some((place, data)) = rest.next_if(|_| !size.fills(Size::CHUNK)) {
            size.add(Size { rows: 1, weight: unpack(&data)?.iter().map(|run| run.weight() as u64).sum() });
            content.push(&data)?;
            rows.push(place);
        }
        if size.fills(Size::CHUNK) || (order.is_closed && !has_more) {
            let data = content.finish()?;
            let bytes = data.len() as u64;
            let claim = order.claim.clone();
            chunks.push(ChunkRow { claim, is_of_data_row, rows, weight: size.weight, bytes, data: Some(data) });
        }
    }
    Ok(chunks)
}

/// Moves the content of the large chunks into files.
async fn write_files(files: &ChunkFiles, mut chunks: Vec<ChunkRow>) -> Result<Vec<ChunkRow>, ChunkError> {
    for chunk in &mut chunks {
        let is_large = chunk.weight >= CHUNK_BYTES;
        if let Some(data) = chunk.data.take_if(|data| is_large || data.len() > SMALL_BYTES_MAX) {
            files.write(chunk.claim.run, &chunk.place(), &data).await?;
        }
    }
    Ok(chunks)
}
