//! The results of rows, as people and programs get them.
//!
//! * [`record`] is the result of one row; [`records`] reads all of a step in order, [`list`] one page in any order;
//! * [`export`] writes them as JSON lines, [`csv`] or [`junit`];
//! * [`summary`] adds them up, with the [`tally`] of each group and the formulas of [`statistics`];
//! * [`changes`] compares two runs, if they are [`comparable`].
//!
//! Nothing here holds more than a page of rows, and two counts for each task with samples. Only an export, a summary and
//! that check read all rows.

#![allow(rustdoc::private_intra_doc_links, reason = "this page is the map for readers of the source")]

mod changes;
mod comparable;
mod csv;
mod data;
mod export;
mod junit;
mod list;
mod records;
mod statistics;
mod summary;
mod tally;

use std::sync::Arc;

use longshore_core::view::{RowView, RowsView, StepView, Verdict};
use longshore_pipeline::{RowId, SampleCounts};
use longshore_protocol::{Outcome, RunId, StepName};
use longshore_storage::blobs::BlobError;
use longshore_storage::store::results::{ResultQuery, RowCursor, Rows};
use longshore_storage::store::{Store, StoreError};
use longshore_wire::results::summary::Counts;

pub use self::changes::{ChangeCursor, changes, changes_of_one_kind};
pub use self::comparable::check_comparable;
pub use self::export::{Format, export};
pub use self::list::{Order, RowFilter, list};
pub use self::records::Records;
pub use self::summary::{SummaryOptions, summarize};

/// Why results cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ResultsError {
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The rows' data cannot be read.
    #[error(transparent)]
    Blob(#[from] BlobError),
    /// Two steps have different data, and no key to pair their rows by.
    #[error("row {number} of `{step}` is another row on each side; give both a `key` to pair their rows by")]
    NoKey {
        /// The step.
        step: StepName,
        /// The first row that differs.
        number: u64,
    },
    /// Two steps have nothing to compare.
    #[error("no row of `{0}` has a score on both sides, so there is nothing to compare")]
    NoCommonRow(StepName),
    /// A summary was asked for by a field that no row has.
    #[error("no row of `{step}` has a short field `{field}`; the first has {}", known.join(", "))]
    UnknownField {
        /// The step.
        step: StepName,
        /// The field.
        field: String,
        /// The fields of its first row.
        known: Vec<String>,
    },
}

/// A step with rows as of one moment, and where to read them.
#[derive(Clone, Debug)]
pub struct Member {
    /// The store of its run.
    pub store: Arc<dyn Store>,
    /// Its run.
    pub run: RunId,
    /// Its name.
    pub step: StepName,
    /// How it ended, once it is settled.
    pub outcome: Option<Outcome>,
    /// Its rows.
    pub rows: RowsView,
}

impl Member {
    /// `None` if the step has no rows.
    pub fn of(store: &Arc<dyn Store>, run: RunId, view: &StepView) -> Option<Self> {
        let rows = view.rows.as_deref()?.clone();
        Some(Self { store: Arc::clone(store), run, step: view.step.clone(), outcome: view.outcome.clone(), rows })
    }

    /// Set if its rows are samples of tasks.
    pub fn samples(&self) -> Option<SampleCounts> {
        self.rows.data.as_ref()?.samples
    }

    /// The rows that never began, and how they count. `None` until the step is settled, and if there are none.
    pub fn never_began(&self) -> Option<(u64, Verdict)> {
        let is_skipped = matches!(self.outcome.as_ref()?, Outcome::Skipped { .. });
        let count = self.rows.total?.saturating_sub(self.rows.counts.results());
        (count > 0).then_some((count, if is_skipped { Verdict::Skipped } else { Verdict::Cancelled }))
    }

    /// Its rows by how they count, without reading any.
    pub fn counts(&self) -> Counts {
        let mut counts = Counts::default();
        let begun = self.rows.counts.verdicts.iter().map(|(verdict, count)| (*count, *verdict));
        for (count, verdict) in begun.chain(self.never_began()) {
            counts.add(verdict, count);
        }
        counts
    }

    /// At most `limit` rows after a place, in ascending order.
    pub async fn read(
        &self,
        rows: Rows<'_>,
        after: Option<&RowCursor>,
        limit: u32,
    ) -> Result<Vec<RowView>, StoreError> {
        self.store.results(self.run, ResultQuery { after, ..ResultQuery::first(&self.step, rows, limit) }).await
    }

    /// One row, if it has begun.
    pub async fn row(&self, id: RowId) -> Result<Option<RowView>, StoreError> {
        let before = RowCursor::at_id(RowId { repeat: id.repeat.saturating_sub(1), ..id });
        Ok(self.read(Rows::ByNumber(None), Some(&before), 1).await?.pop().filter(|row| row.id == id))
    }
}
