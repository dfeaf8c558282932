//! The journal entries of finished data rows, which are kept with their results (P32).

use longshore_core::journal::{Entry, Millis};
use longshore_core::view::RowView;
use longshore_pipeline::RowId;
use longshore_protocol::{RunId, StepName};

use super::recover::JournalRow;
use super::workers::{WorkerEntries, in_order, workers_named_in};
use super::{Store, StoreError, from_json, to_json};

/// The zstd compression level. It is low because the store's only writer compresses every data row's entries, so speed
/// matters. Higher levels gain little on about two kilobytes of input.
const LEVEL: i32 = 1;

/// The compressed journal entries of all steps of one data row, from `RowOpened` up to but excluding `RowClosed`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowJournal(pub Vec<u8>);

/// The stored result of one step for one data row.
#[derive(Clone, Debug, PartialEq)]
pub struct StoredResult {
    /// The row as the API shows it.
    pub view: RowView,
    /// The journal entries of the data row. Set only for the step with `for_each`, once the row has finished. While a
    /// retried row that keeps steps is open, this holds its `RowOpened` entry.
    pub journal: Option<RowJournal>,
}

impl RowJournal {
    /// Serializes and compresses journal entries.
    pub fn of(rows: &[JournalRow]) -> Self {
        let json = to_json(&rows.iter().map(|row| (row.seq, row.at_ms, &row.entry)).collect::<Vec<_>>());
        Self(zstd::bulk::compress(json.as_bytes(), LEVEL).expect("zstd compresses any bytes in memory"))
    }

    /// The entries, in order.
    pub fn rows(&self) -> Result<Vec<JournalRow>, StoreError> {
        const WHAT: &str = "the journal of a row";
        let json = zstd::decode_all(&self.0[..]);
        let json = json.map_err(|error| StoreError::Unreadable { what: WHAT, why: error.to_string() })?;
        let rows: Vec<(u64, Millis, Entry)> = from_json(WHAT, &String::from_utf8_lossy(&json))?;
        Ok(rows.into_iter().map(|(seq, at_ms, entry)| JournalRow { seq, at_ms, entry }).collect())
    }
}

impl dyn Store + '_ {
    /// Returns the journal entries that are needed to explain a step's state. These are the entries that [restore its
    /// run](Store::entries_to_recall). If the step is a finished data row, the row's archived entries are added, and
    /// entries from after the row finished are left out.
    pub async fn entries_of_step(&self, run: RunId, step: &StepName) -> Result<Vec<(Millis, Entry)>, StoreError> {
        let Some((member, id)) = RowId::of_name(step.as_str()) else { return self.entries_to_recall(run).await };
        // Read the journal before the row's archived entries. If the row finishes between the two reads, its entries
        // are then seen twice instead of being missed.
        let Some((rows, shown)) = self.journal_and_view(run).await? else { return Ok(Vec::new()) };
        let head = shown.view.steps.into_iter().find(|view| view.step == member).and_then(|view| view.rows);
        let stored = match head {
            Some(rows) => self.result(run, &rows.head, id).await?,
            None => None,
        };
        let archived = stored.filter(|stored| stored.view.verdict.is_some()).and_then(|stored| stored.journal);
        let own = archived.map(|journal| journal.rows()).transpose()?.unwrap_or_default();
        let last = own.last().map_or(u64::MAX, |row| row.seq);
        let workers = workers_named_in(own.iter().map(|row| &row.entry));
        let from = rows.iter().find(|row| row.entry.run().is_some()).map_or(0, |row| row.seq);
        let of_workers = self.entries_of_workers(&WorkerEntries { workers, from, before: Some(last) }).await?;
        let all = rows.into_iter().chain(own).chain(of_workers).filter(|row| row.seq <= last).collect();
        Ok(in_order(all).into_iter().map(|row| (row.at_ms, row.entry)).collect())
    }
}
