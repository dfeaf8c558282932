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

use super::documents::DocumentChanges;
use super::recover::JournalRow;
use super::row_journal::RowJournal;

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
    /// Chunks whose file is on disk.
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
    /// The runs to delete, after the batch's other changes are written. This deletes their journal entries, views,
    /// results, image pins, logs, and the cache records of those logs. A very large run may be deleted only in
    /// part, cache records first. Repeat the deletion until the run is unknown.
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

/// A chunk whose file is on disk.
#[derive(Debug)]
pub struct ChunkRow {
    /// The attempt whose log it is.
    pub claim: AttemptId,
    /// The number of the chunk's first line.
    pub first_line: u64,
    /// How many lines the chunk has.
    pub lines: u64,
    /// Offsets of the streams before the chunk's first line.
    pub before: Offsets,
    /// Size of the file.
    pub bytes: u64,
}
