//! Follows a sandbox's run by the views that the leader saves, so that a sandbox's start and end cost no reads.

use std::sync::Arc;

use longshore_core::view::StepView;
use longshore_documents::sandboxes::Ending;
use longshore_driver::step_feed::SavedStep;
use longshore_protocol::RunId;
use longshore_protocol::process::watch;
use longshore_service::ServiceError;

use crate::launch::ending_of;
use crate::{SandboxError, Sandboxes};

/// A subscription to the only step of a sandbox's run. It must not outlast the leader's term.
pub(crate) struct RunWatch {
    pub(crate) run: RunId,
    saved: watch::Receiver<SavedStep>,
    /// Whether the run is known to have been open at some time after the subscription, or not to have been submitted
    /// yet. Its end then cannot be missed, and the store need not be read.
    pub(crate) was_open: bool,
}

impl RunWatch {
    /// Returns when a view has been saved since the last look.
    pub(crate) async fn changed(&mut self) {
        // The feed keeps the sender for as long as it has a receiver.
        _ = self.saved.changed().await;
    }
}

impl Sandboxes {
    pub(crate) fn watch_run(&self, run: RunId) -> Result<RunWatch, ServiceError> {
        let live = self.service.live.as_ref().ok_or(ServiceError::ReadOnly)?;
        Ok(RunWatch { run, saved: live.feed.first_steps.subscribe(run), was_open: false })
    }

    /// Why the sandbox's run ended. `None` while the run is still open.
    pub(crate) async fn ending(&self, run: RunId) -> Result<Option<Ending>, SandboxError> {
        self.watched_ending(&mut self.watch_run(run)?).await
    }

    /// Like [`ending`](Self::ending), for a caller that looks again and again.
    pub(crate) async fn watched_ending(&self, watch: &mut RunWatch) -> Result<Option<Ending>, SandboxError> {
        match self.step_of(watch).await {
            Err(ServiceError::NotFound(_)) => Ok(Some(Ending::Lost("its run is no longer known".to_owned()))),
            step => Ok(step?.and_then(|step| step.outcome.as_ref().map(ending_of))),
        }
    }

    /// Waits until `find` accepts the run's step.
    pub(crate) async fn wait_for<T>(
        &self,
        watch: &mut RunWatch,
        find: impl Fn(&StepView) -> Option<T>,
    ) -> Result<T, SandboxError> {
        let term = self.table.term().ok_or(ServiceError::NotLeading)?;
        loop {
            if let Some(found) = self.step_of(watch).await?.as_deref().and_then(&find) {
                return Ok(found);
            }
            term.clone().within(watch.changed()).await.ok_or(ServiceError::NotLeading)?;
        }
    }

    /// The step as it is saved. `None` if it has not changed since it [was open](RunWatch::was_open).
    pub(crate) async fn step_of(&self, watch: &mut RunWatch) -> Result<SavedStep, ServiceError> {
        let saved = watch.saved.borrow_and_update().clone();
        if saved.is_some() || watch.was_open {
            return Ok(saved);
        }
        let state = self.service.store.run(watch.run).await?.ok_or(ServiceError::NotFound("run"))?;
        let step = state.view.steps.into_iter().next();
        watch.was_open = step.as_ref().is_some_and(|step| step.outcome.is_none());
        Ok(step.map(Arc::new))
    }
}
