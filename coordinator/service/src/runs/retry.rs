//! Retries steps of a run that has ended, which reopens the run.

use longshore_core::NotRetried;
use longshore_core::journal::NotPassed;
use longshore_core::view::RunSummary;
use longshore_driver::request::Request;
use longshore_protocol::RunId;
use longshore_wire::audit::Action;
use longshore_wire::runs::SANDBOX_LABEL;

use super::steps::selected_steps;
use crate::audit::Audited;
use crate::caller::Caller;
use crate::error::ServiceError;
use crate::service::Service;

impl Service {
    /// Retries the steps of a settled run that did not pass. `only` selects steps by outcome, and `typed` by a name or
    /// pattern that the user typed.
    pub async fn retry(
        &self,
        caller: &Caller,
        run: RunId,
        only: Vec<NotPassed>,
        typed: Option<&str>,
    ) -> Result<RunSummary, ServiceError> {
        let found = self.own_run_of(caller, run).await?;
        let RunSummary { labels, tenant, .. } = &found.summary;
        if labels.contains_key(SANDBOX_LABEL) {
            return Err(ServiceError::NothingToRetry("a sandbox never runs again"));
        }
        self.check_policy_again(run, tenant).await?;
        let named = match typed {
            Some(typed) => selected_steps(&found.view().await?, typed)?.iter().map(|step| step.execution).collect(),
            None => Vec::new(),
        };
        let entry = Audited { action: Action::Retry, run: Some(run), subject: typed.unwrap_or_default().to_owned() };
        self.audited(caller, entry, |reply| Request::Retry { run, only, named, reply }).await?.map_err(|refused| {
            match refused {
                NotRetried::Open => ServiceError::RunOpen,
                NotRetried::AllPassed | NotRetried::Nothing if typed.is_some() => {
                    ServiceError::NothingToRetry("the step passed, or needs a step that would not be retried")
                }
                NotRetried::AllPassed => ServiceError::NothingToRetry("every step of the run passed"),
                NotRetried::Nothing => ServiceError::NothingToRetry(
                    "no step ended in that way, or each one that did needs a step that would not be retried",
                ),
                NotRetried::RowsAreScored => ServiceError::NothingToRetry(
                    "a failed row counts as a result; `--only failed` gives such rows another try, which the summary \
                     counts",
                ),
                NotRetried::RowsAreRead => ServiceError::NothingToRetry(
                    "that would repeat a step whose output gave another step its rows, and rows are read only once; \
                 retry fewer with `--only`, or start a new run",
                ),
                // Report an internal error instead of "not found". The run is in the store, so its journal must be
                // unreadable. The cause is already logged.
                NotRetried::Unknown => ServiceError::Internal("the run's journal cannot be read".to_owned()),
            }
        })?;
        Ok(self.run_of(caller, run).await?.summary)
    }
}
