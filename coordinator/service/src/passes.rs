//! Issues and checks passes, the credentials with which workers prove who they are. A worker gets only the blobs that
//! it needs (P33).

use std::time::Duration;

use longshore_core::WorkerAccess;
use longshore_documents::accounts::WorkerPass;
use longshore_driver::request::Request;
use longshore_protocol::backoff::Backoff;
use longshore_protocol::pass::{PassAnswer, PassRequest};
use longshore_protocol::process::wall_ms;
use longshore_protocol::{BlobHash, WorkerId};
use tokio::time::Instant;

use crate::caller::Caller;
use crate::error::ServiceError;
use crate::service::Service;

/// How long a worker's blob request waits for the leader to learn that the worker has accepted the step that needs the
/// blob. The request can arrive while the worker's `accepted` message is still in the broker. The wait is shorter than
/// a standby's timeout for forwarded requests.
const CLAIM_WAIT: Duration = Duration::from_secs(8);
const PAUSE_FIRST: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(250);

impl Service {
    /// Issues or renews a worker's pass (its identity credential), encrypted to the worker's key, and returns the
    /// policy for its pool. A coordinator without tokens issues no passes.
    pub async fn issue_pass(
        &self,
        caller: &Caller,
        worker: WorkerId,
        request: PassRequest,
    ) -> Result<PassAnswer, ServiceError> {
        let PassRequest { key, pool } = request;
        let policy = self.policy().await?;
        let (rules, datasets) = (policy.of(&pool).cloned(), policy.datasets);
        let Some(holder) = caller.holder() else { return Ok(PassAnswer { pass: None, rules, datasets }) };
        let (text, changes) = WorkerPass::issue(&*self.store, worker, key.clone(), holder.stored, wall_ms()).await?;
        let pass =
            key.seal(&text).ok_or_else(|| ServiceError::BadRequest("the worker's public key is invalid".to_owned()))?;
        if !changes.is_empty() {
            self.save(changes).await?;
        }
        Ok(PassAnswer { pass: Some(pass), rules, datasets })
    }

    /// Verifies a worker's identity credential (its pass). Returns `None` if this coordinator does not require such
    /// credentials.
    pub async fn require_pass(&self, text: &str) -> Result<Option<WorkerPass>, ServiceError> {
        if !self.strict_workers {
            return Ok(None);
        }
        WorkerPass::find(&*self.store, text, wall_ms()).await?.ok_or(ServiceError::NoPass).map(Some)
    }

    /// Checks that a worker's credential (`pass`) was issued for the key that the worker announced in its current
    /// `hello` message. This check is needed because anybody with a worker token can obtain a credential for any worker
    /// name.
    pub async fn check_current(&self, pass: &WorkerPass) -> Result<(), ServiceError> {
        self.allows(pass, WorkerAccess::Other).await?.then_some(()).ok_or(ServiceError::NoPass)
    }

    /// Checks that the worker needs a blob. The error does not reveal whether the blob exists. It is not `NotFound`,
    /// because a worker would conclude that the blob is lost.
    pub async fn check_need(
        &self,
        pass: &WorkerPass,
        blob: &BlobHash,
        is_in_session: impl Fn() -> bool + Send + Sync,
    ) -> Result<(), ServiceError> {
        let access = || if is_in_session() { WorkerAccess::Other } else { WorkerAccess::Read(blob.clone()) };
        self.allows_soon(pass, access).await?.then_some(()).ok_or(ServiceError::NotNeeded)
    }

    /// P38: whether the worker runs an attempt of the tenant `made_by`, or for a layer whether it was told to push.
    pub async fn may_upload(&self, pass: &WorkerPass, made_by: Option<&str>) -> Result<bool, ServiceError> {
        self.allows_soon(pass, || WorkerAccess::Upload(made_by.map(str::to_owned))).await
    }

    /// Asks the leader again and again for [`CLAIM_WAIT`].
    async fn allows_soon(
        &self,
        pass: &WorkerPass,
        access: impl Fn() -> WorkerAccess + Send + Sync,
    ) -> Result<bool, ServiceError> {
        let give_up = Instant::now() + CLAIM_WAIT;
        let mut backoff = Backoff::new(PAUSE_FIRST, PAUSE_MAX);
        while Instant::now() < give_up {
            if self.allows(pass, access()).await? {
                return Ok(true);
            }
            backoff.wait().await;
        }
        Ok(false)
    }

    async fn allows(&self, pass: &WorkerPass, access: WorkerAccess) -> Result<bool, ServiceError> {
        let worker = pass.worker.clone();
        let key = pass.key.clone();
        self.command(|reply| Request::MayAccess { worker, key, access, reply }).await
    }
}
