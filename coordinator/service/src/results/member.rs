//! Gives access to the stored results of a step that runs once for each row of a data set.

use std::sync::Arc;

use longshore_core::view::{RowView, RowsView, StepView, Verdict};
use longshore_inputs::rows::read_lines;
use longshore_pipeline::{RowId, SampleCounts};
use longshore_protocol::{Outcome, RunId, StepName};
use longshore_storage::blobs::{BlobError, Blobs};
use longshore_storage::store::results::{ResultQuery, RowCursor, Rows};
use longshore_storage::store::{Store, StoreError};
use longshore_wire::results::summary::Counts;

/// A point-in-time view of a step that runs once for each data row, together with the store that holds the rows'
/// results.
#[derive(Clone, Debug)]
pub struct Member {
    /// The store that holds the step's run.
    pub store: Arc<dyn Store>,
    /// The step's run.
    pub run: RunId,
    /// The step's name.
    pub step: StepName,
    /// The step's outcome, once the step is settled.
    pub outcome: Option<Outcome>,
    /// The counts and the data of the step's rows.
    pub rows: RowsView,
}

impl Member {
    /// Pairs a step's view with its store. Returns `None` if the step has no rows.
    pub fn of(store: &Arc<dyn Store>, run: RunId, view: &StepView) -> Option<Self> {
        let rows = view.rows.as_deref()?.clone();
        Some(Self { store: Arc::clone(store), run, step: view.step.clone(), outcome: view.outcome.clone(), rows })
    }

    /// Returns how many samples the tasks have. Returns `None` unless the step treats rows with the same key as samples
    /// of one task.
    pub fn samples(&self) -> Option<SampleCounts> {
        self.rows.data.as_ref()?.samples
    }

    /// Returns how many data rows had not started when the step ended, and the verdict that those rows get. Returns
    /// `None` if the step has not ended yet, or if every row started.
    pub fn never_began(&self) -> Option<(u64, Verdict)> {
        let is_skipped = matches!(self.outcome.as_ref()?, Outcome::Skipped { .. });
        let count = self.rows.total?.saturating_sub(self.rows.counts.results());
        (count > 0).then_some((count, if is_skipped { Verdict::Skipped } else { Verdict::Cancelled }))
    }

    /// Counts the step's rows by verdict, without reading them.
    pub fn counts(&self) -> Counts {
        let mut counts = Counts::default();
        let begun = self.rows.counts.verdicts.iter().map(|(verdict, count)| (*count, *verdict));
        for (count, verdict) in begun.chain(self.never_began()) {
            counts.add(verdict, count);
        }
        counts
    }

    /// Reads at most `limit` rows after a cursor, in ascending order.
    pub async fn read(
        &self,
        rows: Rows<'_>,
        after: Option<&RowCursor>,
        limit: u32,
    ) -> Result<Vec<RowView>, StoreError> {
        self.store.results(self.run, ResultQuery { after, ..ResultQuery::first(&self.step, rows, limit) }).await
    }

    /// Reads all fields of a row, as JSON.
    pub async fn fields_of(&self, row: &RowView, blobs: &Blobs) -> Result<Option<String>, BlobError> {
        let Some(data) = &self.rows.data else { return Ok(None) };
        let stored = read_lines(blobs, &data.in_running_order().0, row.offset, 1, 1).await?.pop();
        Ok(stored.map(|stored| stored.line.row.get().to_owned()))
    }

    /// Finds the row with the same key and repeat as a row of another step.
    pub async fn twin(&self, row: &RowView) -> Result<Option<RowView>, StoreError> {
        Ok(self.read(Rows::WithKeys(&[&row.key], Some(row.id.repeat)), None, 1).await?.pop())
    }

    /// Reads the state of one data row. Returns `None` if the row has not started.
    pub async fn row(&self, id: RowId) -> Result<Option<RowView>, StoreError> {
        let before = RowCursor::at_id(RowId { repeat: id.repeat.saturating_sub(1), ..id });
        Ok(self.read(Rows::ByNumber(None), Some(&before), 1).await?.pop().filter(|row| row.id == id))
    }
}
