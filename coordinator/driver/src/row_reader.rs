//! Reads the data rows that the core requests (P32) from their blob. When a user retries rows, their earlier results
//! are read too.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use longshore_core::journal::{RetriedRow, RowsAnswer, RowsQuestion, RowsWanted, StoredRow, Verdict};
use longshore_inputs::rows::{self, PrepareError};
use longshore_pipeline::{RowData, RowId};
use longshore_protocol::{BlobHash, InfraStage, Outcome, RunId, StepName};
use longshore_storage::blobs::BlobError;
use longshore_storage::store::StoreError;
use longshore_storage::store::results::{ResultQuery, RowCursor, RowState, Rows};
use longshore_storage::store::row_journal::StoredResult;
use tokio::sync::Mutex;

use crate::Shared;
use crate::inputs::TaskResult;
use crate::tasks::TaskHandles;

/// The approximate size limit of a page of data rows, which must fit into one transaction. The row that exceeds the
/// limit is the page's last.
const PAGE_BYTES: usize = 4 * 1024 * 1024;

/// The delay before a retry after a store or a disk has failed.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// How many times a read is tried. After that, the step ends as an infrastructure failure, and its result says why.
const TRIES: u32 = 30;

#[derive(Debug, thiserror::Error)]
enum ReadError {
    #[error(transparent)]
    Blobs(#[from] BlobError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("a result or its row is missing")]
    Missing,
}

impl ReadError {
    fn may_pass(&self) -> bool {
        match self {
            Self::Blobs(BlobError::Io(error)) => !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidData),
            Self::Blobs(_) | Self::Store(StoreError::Unreadable { .. }) | Self::Missing => false,
            Self::Store(_) => true,
        }
    }
}

/// Reads data rows for the writer during one term of leadership.
#[derive(Clone, Default)]
pub(crate) struct RowReader {
    /// The data set that was prepared last, which the instances of a matrix share. The lock lets only one step at a
    /// time use the disk to prepare its rows.
    prepared: Arc<Mutex<Option<(RunId, RowsQuestion, RowData)>>>,
    /// A lock that a task holds while it has a large row in memory, so that only one task at a time does so.
    large_rows: Arc<Mutex<()>>,
}

impl RowReader {
    /// Starts a task that reads the requested rows. Call this once the batch is saved: a retry reads results that may
    /// be in that batch.
    pub(crate) fn start(&self, wanted: RowsWanted, shared: &Shared, tasks: &TaskHandles) {
        let by = wanted.by;
        let reader = self.clone();
        let shared = shared.clone();
        let writer = tasks.reports.clone();
        tasks.spawn(async move {
            let mut tries = 1;
            let answer = loop {
                match reader.answer(&shared, &wanted).await {
                    Ok(answer) => break answer,
                    Err(error) if error.may_pass() && tries < TRIES => {
                        tracing::warn!(%error, run = %by.run, "cannot read rows; trying again");
                        tries += 1;
                        tokio::time::sleep(RETRY_AFTER).await;
                    }
                    Err(error) => {
                        let reason = format!("its rows cannot be read: {error}");
                        break RowsAnswer::Failed(Outcome::infra(InfraStage::Prepare, reason));
                    }
                }
            };
            // Ignore a send error, which means that this coordinator has stopped leading. The next leader requests the
            // rows again.
            drop(writer.send(TaskResult::Rows { by, answer }).await);
        });
    }

    async fn answer(&self, shared: &Shared, wanted: &RowsWanted) -> Result<RowsAnswer, ReadError> {
        let RowsWanted { by, question, used_paths } = wanted;
        let run = by.run;
        let rows_in = |blob| StepRows { shared, blob, used_paths, large_rows: &self.large_rows };
        match question {
            RowsQuestion::Prepare { for_each, outputs } => {
                let mut last = self.prepared.lock().await;
                if let Some((.., data)) = last.as_ref().filter(|(of, asked, _)| *of == run && asked == question) {
                    return Ok(RowsAnswer::Prepared(data.clone()));
                }
                match rows::prepare(&shared.blobs, for_each, outputs.as_ref()).await {
                    Ok(data) => Ok(RowsAnswer::Prepared(last.insert((run, question.clone(), data)).2.clone())),
                    Err(PrepareError::Refused(reason)) => Ok(RowsAnswer::Failed(Outcome::Error { reason })),
                    Err(PrepareError::Blobs(error)) => Err(error.into()),
                }
            }
            RowsQuestion::Next { blob, offset, limit } => {
                Ok(RowsAnswer::Next(rows_in(blob).read(*offset, *limit).await?))
            }
            RowsQuestion::Retried { blob, members, verdicts, after, limit } => {
                let ids = covered(shared, run, members, verdicts, *after, *limit).await?;
                retried(&rows_in(blob), run, members, ids).await
            }
        }
    }
}

/// Reads the stored rows of one step.
struct StepRows<'a> {
    shared: &'a Shared,
    blob: &'a BlobHash,
    used_paths: &'a BTreeSet<Vec<String>>,
    large_rows: &'a Mutex<()>,
}

impl StepRows<'_> {
    async fn read(&self, offset: u64, limit: usize) -> Result<Vec<StoredRow>, BlobError> {
        let blobs = &self.shared.blobs;
        let (lines, _turn) =
            rows::read_lines_in_turn(blobs, self.blob, offset, limit, PAGE_BYTES, self.large_rows).await?;
        let mut page = Vec::with_capacity(lines.len());
        for line in lines {
            page.push(rows::for_core(blobs, line, self.used_paths).await?);
        }
        Ok(page)
    }
}

/// Returns the ids of up to `limit` data rows, starting after the row `after`. A row is included if any step in
/// `members` has one of the given verdicts for that row.
async fn covered(
    shared: &Shared,
    run: RunId,
    members: &[StepName],
    verdicts: &[Verdict],
    after: RowId,
    limit: usize,
) -> Result<Vec<RowId>, StoreError> {
    let mut ids = BTreeSet::new();
    let each = u32::try_from(limit).unwrap_or(u32::MAX);
    let after = RowCursor::at_id(after);
    for member in members {
        for verdict in verdicts {
            let first = ResultQuery::first(member, Rows::ByNumber(Some(RowState::of(Some(*verdict)))), each);
            let page = shared.store.results(run, ResultQuery { after: Some(&after), ..first }).await?;
            ids.extend(page.into_iter().map(|row| row.id));
        }
    }
    Ok(ids.into_iter().take(limit).collect())
}

async fn retried(
    stored: &StepRows<'_>,
    run: RunId,
    members: &[StepName],
    ids: Vec<RowId>,
) -> Result<RowsAnswer, ReadError> {
    let mut rows = Vec::new();
    let mut bytes = 0;
    for id in ids {
        let mut earlier = Vec::new();
        let mut last_lines = Vec::new();
        let mut entries = Vec::new();
        let mut offset = 0;
        for member in members {
            let result = stored.shared.store.result(run, member, id).await?;
            let StoredResult { view, journal } = result.ok_or(ReadError::Missing)?;
            earlier.push(view.as_earlier().ok_or(ReadError::Missing)?);
            offset = view.offset;
            last_lines.push(view.last_line);
            if let Some(journal) = journal {
                bytes += journal.0.len() as u64;
                entries.extend(journal.rows()?.into_iter().map(|row| (row.at_ms, row.entry)));
            }
        }
        let row = stored.read(offset, 1).await?.pop().filter(|row| row.number == id.number);
        let row = row.ok_or(ReadError::Missing)?;
        bytes += row.end - row.offset;
        rows.push(RetriedRow { row, repeat: id.repeat, earlier, last_lines, entries });
        if bytes >= PAGE_BYTES as u64 {
            break;
        }
    }
    Ok(RowsAnswer::Retried(rows))
}
