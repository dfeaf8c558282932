//! Pins and deletes the runs of a coordinator's own store. The writer makes every change.

use std::collections::BTreeSet;
use std::sync::Arc;

use longshore_core::view::RunSummary;
use longshore_protocol::RunId;
use longshore_protocol::process::watch;
use longshore_storage::blobs::BlobError;
use longshore_storage::store::StoreError;
use longshore_storage::store::cleanup::CleanupChange;
use tokio::sync::{Mutex, mpsc, oneshot};

use crate::Shared;
use crate::request::{Request, ask};

/// Why a cleanup ended early. The next one does the rest.
#[derive(Debug, thiserror::Error)]
pub enum CleanupError {
    /// This coordinator is not the leader, so it cannot change the store.
    #[error("this coordinator is not the leader")]
    NotLeading,
    /// A store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The blob store failed.
    #[error(transparent)]
    Blobs(#[from] BlobError),
    /// The Docker Engine or the state directory of this machine failed.
    #[error("{0}")]
    Machine(String),
}

/// Pins and deletes the runs in this coordinator's own store.
#[derive(Clone)]
pub struct OwnRuns {
    pub(super) shared: Shared,
    driver: mpsc::Sender<Request>,
    pub(super) leading: watch::Receiver<bool>,
    /// Prevents a run from being pinned between the check of its pin and its deletion.
    pub(super) deleting: Arc<Mutex<()>>,
}

impl OwnRuns {
    /// Reads from the store in `shared`, and sends all changes to the writer through `driver`.
    pub fn new(shared: Shared, driver: mpsc::Sender<Request>, leading: watch::Receiver<bool>) -> Self {
        Self { shared, driver, leading, deleting: Arc::default() }
    }

    /// Pins or unpins a run. Returns `false` if the run was deleted meanwhile.
    pub(super) async fn pin(&self, run: RunId, pinned: bool) -> Result<bool, CleanupError> {
        let _no_deletion = self.deleting.lock().await;
        let is_own = self.shared.store.summary(run).await?.is_some();
        match &self.shared.history {
            Some(history) if is_own || history.run_store(run).exists() => {
                history.pin(run, pinned).map_err(StoreError::from)?;
            }
            None if is_own => self.ask(|reply| Request::Pin { run, pinned, reply }).await?,
            Some(_) | None => return Ok(false),
        }
        Ok(true)
    }

    /// Deletes a run from the store. Returns `false` if the run is in use, or was pinned or retried since the cleanup
    /// chose it.
    pub async fn delete(&self, planned: &RunSummary) -> Result<bool, CleanupError> {
        let run = planned.run;
        let _no_pin = self.deleting.lock().await;
        let has_changed = self.shared.store.summary(run).await?.is_some_and(|(now, _)| now != *planned);
        let is_pinned = match &self.shared.history {
            Some(history) => history.is_pinned(run),
            None => self.shared.store.pinned().await?.contains(&run),
        };
        if has_changed || is_pinned {
            return Ok(false);
        }
        Ok(!self.delete_unpinned(vec![run]).await?.is_empty())
    }

    /// Deletes runs, and returns those that are gone. The others are in use. The caller must hold `deleting`.
    pub(super) async fn delete_unpinned(&self, mut runs: Vec<RunId>) -> Result<BTreeSet<RunId>, CleanupError> {
        let mut gone = BTreeSet::new();
        while !runs.is_empty() {
            runs = self.ask(|reply| Request::Delete { runs, reply }).await?;
            let left = self.shared.store.known_runs(&runs).await?;
            gone.extend(runs.extract_if(.., |run| !left.contains(run)));
        }
        Ok(gone)
    }

    /// Changes the store's index of references in one transaction.
    pub(super) async fn save(&self, changes: Vec<CleanupChange>) -> Result<(), CleanupError> {
        self.ask(|reply| Request::Cleanup { changes, reply }).await
    }

    pub(super) async fn ask<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> Request + Send,
    ) -> Result<T, CleanupError> {
        ask(&self.driver, self.leading.clone(), request).await.ok_or(CleanupError::NotLeading)
    }
}
