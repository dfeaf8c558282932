//! Finds runs: in the coordinator's store, or in any store of the machine's [history](longshore_storage::history).

use std::sync::Arc;

use longshore_core::view::{RunSummary, RunView};
use longshore_driver::clock_jumps::SET_BACK_MS_MIN;
use longshore_protocol::RunId;
use longshore_protocol::process::wall_ms;
use longshore_storage::history::History;
use longshore_storage::store::runs::{Cursor, RunFilter, RunState};
use longshore_storage::store::{Store, StoreError};

use super::wake::{OtherProcess, Wake};
use crate::caller::Caller;
use crate::error::ServiceError;
use crate::service::Service;

/// A run, and where to read it.
pub struct FoundRun {
    /// The run's summary at the time of the lookup.
    pub summary: RunSummary,
    /// Whether the run is settled and all its logs are closed.
    pub done: bool,
    /// The store that contains the run.
    pub store: Arc<dyn Store>,
    /// Whether the run is in this coordinator's store. If not, another process writes it.
    pub is_own: bool,
}

impl FoundRun {
    /// Reads the run with its steps, and the number of its latest change.
    pub async fn state(&self) -> Result<RunState, ServiceError> {
        let mut state = self.store.run(self.summary.run).await?.ok_or(ServiceError::NotFound("run"))?;
        state.view.summary.interrupted = self.summary.interrupted && state.view.summary.outcome.is_none();
        Ok(state)
    }

    /// Reads the run with its steps.
    pub async fn view(&self) -> Result<RunView, ServiceError> {
        Ok(self.state().await?.view)
    }
}

impl Service {
    /// Finds a run that the caller may see. Other runs are reported as not found. Call this before reading from a run.
    pub async fn run_of(&self, caller: &Caller, run: RunId) -> Result<FoundRun, ServiceError> {
        let found = self.find(run).await?;
        found.filter(|found| caller.sees_run(&found.summary)).ok_or(ServiceError::NotFound("run"))
    }

    /// Finds a run that the caller may see, and fails if another process owns the run. Call this before changing a run.
    pub(crate) async fn own_run_of(&self, caller: &Caller, run: RunId) -> Result<FoundRun, ServiceError> {
        let found = self.run_of(caller, run).await?;
        if found.is_own { Ok(found) } else { Err(ServiceError::OtherProcess(run)) }
    }

    /// Finds a run of any tenant, without an access check.
    pub async fn find(&self, run: RunId) -> Result<Option<FoundRun>, StoreError> {
        let other = self.history.as_ref().and_then(|history| history.other_store(run));
        let is_own = other.is_none();
        let store = other.map_or_else(|| Arc::clone(&self.store), |other| Arc::new(other));
        let Some((mut summary, done)) = store.summary(run).await? else { return Ok(None) };
        if let Some(history) = &self.history {
            history.mark_interrupted(&mut summary);
        }
        Ok(Some(FoundRun { summary, done, store, is_own }))
    }

    /// At most `limit` runs, newest first.
    pub async fn list_runs(&self, filter: &RunFilter, limit: u32) -> Result<Vec<RunSummary>, StoreError> {
        self.list_from(self.history.as_ref(), filter, limit).await
    }

    /// Like [`list_runs`](Self::list_runs), but without the runs of this machine's other processes.
    pub async fn list_own_runs(&self, filter: &RunFilter, limit: u32) -> Result<Vec<RunSummary>, StoreError> {
        self.list_from(None, filter, limit).await
    }

    /// Runs from before the clock was set back may be dated in the future. They are not the newest, so they go last.
    async fn list_from(
        &self,
        history: Option<&History>,
        filter: &RunFilter,
        limit: u32,
    ) -> Result<Vec<RunSummary>, StoreError> {
        let by_date = |before, limit| async move {
            let filter = RunFilter { before, ..filter.clone() };
            match history {
                Some(history) => Ok(history.list(&filter, limit).await?.runs),
                None => self.store.list_runs(&filter, limit).await,
            }
        };
        let horizon = Cursor { submitted_at_ms: wall_ms() + SET_BACK_MS_MIN, run: RunId::new() };
        let is_ahead = |at_ms| at_ms > horizon.submitted_at_ms;
        let mut runs = by_date(filter.before, limit).await?;
        if filter.before.is_some_and(|cursor| is_ahead(cursor.submitted_at_ms)) {
            runs.retain(|run| is_ahead(run.submitted_at_ms));
            return Ok(runs);
        }
        let has_some_ahead = runs.first().is_some_and(|run| is_ahead(run.submitted_at_ms));
        if has_some_ahead {
            runs = by_date(Some(horizon), limit).await?;
        }
        let room = limit.saturating_sub(u32::try_from(runs.len()).unwrap_or(u32::MAX));
        if room > 0 && (has_some_ahead || filter.before.is_some()) {
            runs.extend(by_date(None, room).await?.into_iter().filter(|run| is_ahead(run.submitted_at_ms)));
        }
        Ok(runs)
    }

    /// Subscribes to a run's changes. Call this before the first read of the store, so that no change is missed.
    /// Returns `None` if the run cannot change, because the service is read-only or the run was interrupted. A stream
    /// then ends after the existing data.
    pub fn wake(&self, run: &FoundRun) -> Option<Wake> {
        let live = self.live.as_ref().filter(|_| !run.summary.interrupted)?;
        let other = self.history.clone().filter(|_| !run.is_own);
        Some(Wake {
            saved: live.feed.subscribe(run.summary.run),
            other: other.map(|history| OtherProcess { history, run: run.summary.run, has_ended: false }),
            leading: live.leading.clone(),
            closing: live.closing.clone(),
        })
    }
}
