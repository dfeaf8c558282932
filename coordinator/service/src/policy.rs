//! Checks pipelines against the operator's policy.

use longshore_core::journal::Entry;
use longshore_pipeline::{Pipeline, StepBreach, breaches};
use longshore_protocol::RunId;
use longshore_protocol::policy::{FORK_TENANTS, Policy};
use longshore_storage::store::documents::Kind;

use crate::error::ServiceError;
use crate::service::Service;

/// The id of the one document.
pub const ID: &str = "current";

impl Service {
    pub async fn policy(&self) -> Result<Policy, ServiceError> {
        Ok(self.store.read(Kind::Policy, ID).await?.unwrap_or_default())
    }

    /// Refuses a pipeline that the policy does not allow. `describe` makes the message.
    pub async fn check_policy(
        &self,
        tenant: &str,
        pipeline: &Pipeline,
        describe: impl FnOnce(&[StepBreach]) -> String,
    ) -> Result<(), ServiceError> {
        let found = breaches(&self.policy().await?, tenant, pipeline);
        if found.is_empty() { Ok(()) } else { Err(ServiceError::Breaches(describe(&found), found)) }
    }

    /// Likewise before a stored run gets workers again. Released ones would not check.
    pub async fn check_policy_again(&self, run: RunId, tenant: &str) -> Result<(), ServiceError> {
        if self.policy().await?.pools.is_empty() && !tenant.starts_with(FORK_TENANTS) {
            return Ok(());
        }
        match self.store.entries_to_recall(run).await?.into_iter().next() {
            Some((_, Entry::Submitted { tenant, pipeline, .. })) => {
                self.check_policy(&tenant, &pipeline, by_step).await
            }
            _ => Ok(()),
        }
    }
}

/// For a pipeline whose file is not here.
pub fn by_step(breaches: &[StepBreach]) -> String {
    breaches.iter().map(|it| format!("step {}: {}", it.step, it.breach.message)).collect::<Vec<_>>().join("\n")
}
