//! Reads the stored data of a step's rows in order, a page at a time.

use std::collections::VecDeque;
use std::io;

use longshore_inputs::rows::read_lines;
use longshore_pipeline::{RowData, RowLine};
use longshore_storage::blobs::{BlobError, Blobs};

const PAGE_LINES: usize = 500;

/// The size limit of a page. The row that exceeds the limit is the page's last row.
pub(super) const PAGE_BYTES: usize = 1024 * 1024;

#[derive(Debug)]
pub(super) struct DataReader {
    blobs: Blobs,
    /// The blobs that hold the step's rows. `None` if the step has not read its rows.
    data: Option<RowData>,
    page: VecDeque<RowLine>,
    /// The byte offset at which the next page begins. `lines_read` is the number of lines before that offset.
    offset: u64,
    lines_read: u64,
}

impl DataReader {
    pub(super) fn new(data: Option<RowData>, blobs: Blobs) -> Self {
        Self { blobs, data, page: VecDeque::new(), offset: 0, lines_read: 0 }
    }

    /// Returns the next row, in order of row numbers.
    pub(super) async fn next_line(&mut self) -> Result<Option<RowLine>, BlobError> {
        if let Some(data) = self.data.as_ref().filter(|data| self.page.is_empty() && self.lines_read < data.count) {
            let lines = read_lines(&self.blobs, &data.lines.0, self.offset, PAGE_LINES, PAGE_BYTES).await?;
            let cut_off = || io::Error::other(format!("the rows {} end early", data.lines.0));
            self.offset = lines.last().ok_or_else(cut_off)?.end;
            self.lines_read += lines.len() as u64;
            self.page = lines.into_iter().map(|stored| stored.line).collect();
        }
        Ok(self.page.pop_front())
    }
}
