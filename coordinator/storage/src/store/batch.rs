//! A batch holds all database changes that result from a group of inputs, and is saved in one transaction (P3). It is
//! the only way to write to the store.

use std::collections::{BTreeMap, BTreeSet};

use longshore_core::journal::{CacheKey, CacheRecord, JobQueue, LogGap, Millis};
use longshore_core::view::{RowView, RunSummary, StepView};
use longshore_protocol::event::AttemptId;
use longshore_protocol::output::Offsets;
use longshore_protocol::secret::Sealed;
use longshore_protocol::topology::Address;
use longshore_protocol::{RunId, StepName};
use serde::{Deserialize, Serialize};

use super::chunks::ChunkPlace;
use super::cleanup::CleanupChange;
use super::documents::DocumentChanges;
use super::log_rows::RowPlace;
use super::recover::JournalRow;
use super::row_journal::RowJournal;

/// How many rows of one table a transaction deletes. Deleting them takes far less than a second, so the leader's epoch
/// does not expire (P21).
pub const DELETED_AT_ONCE: u32 = 10_000;

/// What one transaction writes. The writer assigns all numbers (`seq`, `change`, `id`). `change` is one sequence for
/// all changes to runs, steps and logs, so that a client can resume after the last change that it saw.
#[derive(Debug, Default)]
pub struct Batch {
    /// Journal entries, in order.
    pub entries: Vec<JournalRow>,
    /// The numbers of entries that leave the journal, because their data rows have finished (P32). Some may be in
    /// `entries` of this same batch.
    pub archived: BTreeSet<u64>,
    /// Runs that changed.
    pub runs: Vec<RunRow>,
    /// Steps that changed.
    pub steps: Vec<StepRow>,
    /// The per-row step results that have changed, without duplicates.
    pub results: Vec<ResultRow>,
    /// Messages to publish.
    pub outbox: Vec<OutboxRow>,
    /// The ids of the messages to delete from the outbox, because the broker has confirmed or returned them.
    pub outbox_done: Vec<i64>,
    /// Logs of new attempts.
    pub logs: Vec<NewLog>,
    /// Lines and gaps of logs.
    pub log_rows: Vec<LogRow>,
    /// The new end positions of logs that grew or were closed. If a log appears several times, its last entry wins.
    pub log_ends: Vec<LogEnd>,
    /// New chunks, which replace their rows.
    pub chunks: Vec<ChunkRow>,
    /// Cache records that are new or changed.
    pub cache: BTreeMap<CacheKey, CacheRecord>,
    /// Runs to pin (`true`) or unpin (`false`).
    pub pins: BTreeMap<RunId, bool>,
    /// Secrets by tenant and name; `None` removes one.
    pub secrets: BTreeMap<(String, String), Option<SecretRow>>,
    /// Documents that are new, changed or removed.
    pub documents: DocumentChanges,
    /// Deletes a limited number of the documents that have expired by this time, before `documents` is written.
    pub expire_documents: Option<Millis>,
    /// Changes to the index of references, in order.
    pub cleanup: Vec<CleanupChange>,
    /// The runs to delete, after the batch's other changes are written. This deletes their journal entries, views,
    /// results, image pins, logs, and the cache records of those logs. If they have [too many rows](DELETED_AT_ONCE),
    /// they may be deleted only in part, cache records first. Repeat the deletion until the runs are unknown.
    pub deleted: Vec<RunId>,
}

/// A secret as it is stored.
#[derive(Clone, Debug)]
pub struct SecretRow {
    /// The secret's value, encrypted.
    pub sealed: Sealed,
    /// When the secret was set.
    pub set_at_ms: Millis,
}

/// A run's row in the table that the API reads.
#[derive(Debug)]
pub struct RunRow {
    /// The number of this change.
    pub change: u64,
    /// The run as the API shows it.
    pub summary: RunSummary,
    /// The hash of the submitted pipeline. It distinguishes a repeated submission from a different run with the same
    /// id. It is set only the first time that a run is written.
    pub pipeline_hash: String,
    /// Whether the run is settled and all its logs are closed.
    pub done: bool,
}

/// A step's row in the table that the API reads.
#[derive(Debug)]
pub struct StepRow {
    /// The number of this change.
    pub change: u64,
    /// The run.
    pub run: RunId,
    /// The step's index in the pipeline.
    pub index: usize,
    /// The step as the API shows it.
    pub view: StepView,
}

/// The result of one step for one data row, as it is written to the results table.
#[derive(Debug)]
pub struct ResultRow {
    /// The run.
    pub run: RunId,
    /// The result as the API shows it.
    pub view: RowView,
    /// The journal entries of the data row. Set only for the step with `for_each`, once the row has finished.
    pub journal: Option<RowJournal>,
    /// Whether `journal` refers to blobs or snapshots.
    pub keeps: bool,
}

/// A message to publish.
#[derive(Clone, Debug, PartialEq)]
pub struct OutboxRow {
    /// The message's number; messages are published in this order.
    pub id: i64,
    /// The kind of message, which decides what happens if the broker returns it.
    pub about: OutboxAbout,
    /// The message's destination.
    pub to: Address,
    /// The message's encoded body.
    pub body: Vec<u8>,
}

/// What a message in the outbox is.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum OutboxAbout {
    /// A job. If the broker returns the message, the attempt is lost.
    Job {
        /// The job's queue. A pool's queue is declared before the job is published.
        queue: JobQueue,
        /// The job's attempt.
        claim: AttemptId,
    },
    /// A control message. If the broker returns it, its worker is gone for good.
    Control,
}

/// The log of a new attempt.
#[derive(Debug)]
pub struct NewLog {
    /// The attempt.
    pub claim: AttemptId,
    /// The log's name. This is the step's name, or a separate name if the step runs again to rebuild its snapshot.
    pub step: StepName,
}

/// A database row of a log. It holds either some lines, or a marker for output that is missing at the end of the log.
#[derive(Debug)]
pub struct LogRow {
    /// The number of this change.
    pub change: u64,
    /// The attempt whose log it is.
    pub claim: AttemptId,
    /// The number of the row's first line, from 1.
    pub first_line: u64,
    /// The row's content.
    pub content: RowContent,
}

/// The content of a log's row.
#[derive(Debug)]
pub enum RowContent {
    /// Lines as the worker sent them.
    Lines {
        /// The number of lines.
        lines: u64,
        /// The lines, [packed](longshore_wire::logs::packed::pack).
        data: Vec<u8>,
    },
    /// Bytes that never arrived.
    Gap(LogGap),
}

/// How far a log is stored.
#[derive(Debug)]
pub struct LogEnd {
    /// The attempt whose log it is.
    pub claim: AttemptId,
    /// The offsets up to which the output is stored without gaps.
    pub stored: Offsets,
    /// The log's number of lines.
    pub lines: u64,
    /// Whether the log will not grow any more.
    pub closed: bool,
}

/// A chunk of a log. If it has a file, that file is on disk.
#[derive(Clone, Debug)]
pub struct ChunkRow {
    /// The attempt whose log it is.
    pub claim: AttemptId,
    /// Whether the log is that of a data row, and so no part of the run's log.
    pub is_of_data_row: bool,
    /// The rows that the chunk replaces. INVARIANT: there is at least one, and they follow each other in their log.
    pub rows: Vec<RowPlace>,
    /// The size of the chunk's output, as measured by [`Segment::weight`](longshore_protocol::output::Segment::weight).
    pub weight: u64,
    /// The chunk's compressed size.
    pub bytes: u64,
    /// The content of a chunk that is too small for a file.
    pub data: Option<Vec<u8>>,
}

impl ChunkRow {
    /// Where readers find the chunk.
    pub fn place(&self) -> ChunkPlace {
        ChunkPlace {
            execution: self.claim.execution,
            attempt: self.claim.attempt,
            first_line: self.rows.first().map_or(1, |row| row.first_line),
            lines: self.rows.iter().map(|row| row.lines).sum(),
            weight: self.weight,
            in_database: self.rows.last().map(|row| row.change).filter(|_| self.data.is_some()),
        }
    }
}
