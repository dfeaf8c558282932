//! Workers prove who they are, and get only the blobs that they need (P33).

use std::time::Duration;

use longshore_documents::accounts::WorkerPass;
use longshore_driver::request::Request;
use longshore_protocol::BlobHash;
use longshore_protocol::process::wall_ms;
use tokio::time::{Instant, sleep};

use crate::error::ServiceError;
use crate::service::Service;

/// A worker asks for a blob while its `accepted` is still in the broker. Less than a standby waits for its leader.
const CLAIM_WAIT: Duration = Duration::from_secs(8);
const PAUSE_FIRST: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(250);

impl Service {
    /// `None` if workers need no pass.
    pub async fn require_pass(&self, text: &str) -> Result<Option<WorkerPass>, ServiceError> {
        if !self.strict_workers {
            return Ok(None);
        }
        WorkerPass::find(&*self.store, text, wall_ms()).await?.ok_or(ServiceError::NoPass).map(Some)
    }

    /// Refuses a pass unless its key is that of the worker's current `hello`. Any token of a worker gets one for any name.
    pub async fn check_current(&self, pass: &WorkerPass) -> Result<(), ServiceError> {
        let worker = pass.worker.clone();
        let key = pass.key.clone();
        let blob = BlobHash::of(b"");
        let is_current =
            self.command(|reply| Request::MayRead { worker, key, blob, is_in_session: true, reply }).await?;
        is_current.then_some(()).ok_or(ServiceError::NoPass)
    }

    /// The refusal does not say whether the blob exists. It is no 404, which workers take for a loss.
    pub async fn check_need(
        &self,
        pass: &WorkerPass,
        blob: &BlobHash,
        is_in_session: impl Fn() -> bool + Send + Sync,
    ) -> Result<(), ServiceError> {
        let give_up = Instant::now() + CLAIM_WAIT;
        let mut pause = PAUSE_FIRST;
        while Instant::now() < give_up {
            let is_in_session = is_in_session();
            let worker = pass.worker.clone();
            let key = pass.key.clone();
            let blob = blob.clone();
            if self.command(|reply| Request::MayRead { worker, key, blob, is_in_session, reply }).await? {
                return Ok(());
            }
            sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
        Err(ServiceError::NotNeeded)
    }
}
