//! The rows of a whole pipeline: which of them run, and the blobs that hold them.

use indexmap::IndexSet;
use longshore_protocol::Blob;

use super::features::for_each::check_selection;
use super::model::Pipeline;
use super::rows::{RowData, RowSource};

impl Pipeline {
    /// Restricts which rows each `for_each` step runs. If `keys` is not empty, only rows with those keys run. If
    /// `limit` is set, only the first `limit` selected rows run. Call this before the rows are read. Fails if a
    /// restriction is given but no step has `for_each`.
    pub fn select_rows(&mut self, limit: Option<u64>, keys: &[String]) -> Result<(), String> {
        if limit.is_none() && keys.is_empty() {
            return Ok(());
        }
        check_selection(limit, keys)?;
        let mut heads = self.steps.iter_mut().filter_map(|step| step.for_each.as_deref_mut()).peekable();
        heads.peek().ok_or("no step has `for_each`, so there are no rows to select")?;
        for for_each in heads {
            for_each.limit = limit;
            for_each.only_keys = keys.to_vec();
        }
        Ok(())
    }

    /// The assumptions that were made while reading the data files, to be shown to their author. Call this after the
    /// rows are read.
    pub fn row_assumptions(&self) -> Vec<String> {
        let mut all = IndexSet::new();
        for for_each in self.steps.iter().filter_map(|step| step.for_each.as_deref()) {
            if let (RowSource::File { path }, Some(data)) = (&for_each.source, &for_each.data) {
                all.extend(data.assumptions.iter().map(|assumption| format!("{path}: {assumption}")));
            }
        }
        all.into_iter().collect()
    }

    /// The blobs with the rows that the submitter has read. Several steps may share a blob.
    pub fn row_blobs(&self) -> impl Iterator<Item = &Blob> {
        self.steps.iter().filter_map(|step| step.for_each.as_ref()?.data.as_ref()).flat_map(RowData::blobs)
    }
}
