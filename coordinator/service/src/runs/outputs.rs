//! What a step produced: its log excerpt and its output files.

use std::sync::Arc;

use longshore_core::view::StepView;
use longshore_protocol::RunId;
use longshore_protocol::features::OutputFiles;
use longshore_storage::logs::reader::LogReader;
use longshore_storage::output_files::Packed;
use longshore_storage::store::Store;
use longshore_storage::store::log_rows::Selection;
use longshore_wire::logs::LogExcerpt;
use longshore_wire::outputs::OutputFileList;

use crate::error::ServiceError;
use crate::paging::page_size;
use crate::service::Service;

impl Service {
    /// The log excerpt of a step's last attempt.
    pub async fn excerpt(
        &self,
        store: &Arc<dyn Store>,
        run: RunId,
        step: &StepView,
    ) -> Result<LogExcerpt, ServiceError> {
        let Some(attempt) = step.attempts.last() else { return Ok(LogExcerpt::default()) };
        let selection = || Selection { run, execution: Some(step.execution), attempt: Some(attempt.attempt) };
        let reader = || LogReader::new(Arc::clone(store), self.chunks.clone(), selection());
        Ok(self.excerpts.of(step.execution, attempt.attempt, attempt.log_closed, reader).await?)
    }

    /// Lists one page of a step's output files. Their tar never changes, so the cursor is simply an offset.
    pub async fn list_files(
        &self,
        files: &OutputFiles,
        limit: Option<u32>,
        cursor: Option<&str>,
    ) -> Result<OutputFileList, ServiceError> {
        let wrong = |_| ServiceError::BadRequest("`cursor` is not the `next_cursor` of a list of files".to_owned());
        let skip = cursor.map_or(Ok(0), str::parse::<u32>).map_err(wrong)? as usize;
        let listed = Packed::new(&self.blobs, files).list(skip, page_size(limit) as usize).await?;
        let end = (skip + listed.len()) as u64;
        Ok(OutputFileList {
            next_cursor: (end < files.files && !listed.is_empty()).then(|| end.to_string()),
            files: listed,
        })
    }
}
