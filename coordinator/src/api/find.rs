//! Finds runs: in the coordinator's store, or in any store of the machine's [history](crate::history).

use std::sync::Arc;

use longshore_core::view::{RunSummary, RunView};
use longshore_protocol::RunId;

use super::auth::Caller;
use super::error::ApiError;
use super::state::ApiState;
use super::wake::{OtherProcess, Wake};
use crate::store::runs::{RunFilter, RunState};
use crate::store::{Store, StoreError};

/// A run, and where to read it.
pub(crate) struct FoundRun {
    pub(crate) summary: RunSummary,
    /// Whether it is settled and all its logs are closed.
    pub(crate) done: bool,
    pub(crate) store: Arc<dyn Store>,
    /// `false`: another process writes its store.
    pub(crate) is_own: bool,
}

impl FoundRun {
    /// The run with its steps.
    pub(crate) async fn state(&self) -> Result<RunState, ApiError> {
        let mut state = self.store.run(self.summary.run).await?.ok_or(ApiError::NotFound("run"))?;
        state.view.summary.interrupted = self.summary.interrupted && state.view.summary.outcome.is_none();
        Ok(state)
    }

    pub(super) async fn view(&self) -> Result<RunView, ApiError> {
        Ok(self.state().await?.view)
    }
}

impl ApiState {
    /// A run of another tenant does not exist for the caller. Call this before anything of a run is read.
    pub(crate) async fn run_of(&self, caller: &Caller, run: RunId) -> Result<FoundRun, ApiError> {
        let found = self.find(run).await?;
        found.filter(|found| caller.sees_run(&found.summary)).ok_or(ApiError::NotFound("run"))
    }

    /// The same before anything of a run is changed.
    pub(super) async fn own_run_of(&self, caller: &Caller, run: RunId) -> Result<FoundRun, ApiError> {
        let found = self.run_of(caller, run).await?;
        if found.is_own { Ok(found) } else { Err(ApiError::OtherProcess(run)) }
    }

    /// Whoever its tenant is.
    pub(crate) async fn find(&self, run: RunId) -> Result<Option<FoundRun>, StoreError> {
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
    pub(crate) async fn list_runs(&self, filter: &RunFilter, limit: u32) -> Result<Vec<RunSummary>, StoreError> {
        match &self.history {
            Some(history) => Ok(history.list(filter, limit).await?.runs),
            None => self.store.list_runs(filter, limit).await,
        }
    }

    /// Call this before the first look at the store ([`Feed::subscribe`](crate::driver::feed::Feed::subscribe)). `None`
    /// without a coordinator, or for a run that nobody works on: then a stream ends with what exists.
    pub(super) fn wake(&self, run: &FoundRun) -> Option<Wake> {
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
