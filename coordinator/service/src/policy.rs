//! Stores the operator's policy, and checks pipelines against it.

use longshore_core::journal::Entry;
use longshore_pipeline::{Pipeline, StepBreach, breaches, parse_policy};
use longshore_protocol::RunId;
use longshore_protocol::policy::{FORK_TENANTS, Policy};
use longshore_protocol::process::blocking;
use longshore_storage::store::documents::{Collection, Kind};
use longshore_wire::audit::Action;

use crate::caller::Caller;
use crate::error::ServiceError;
use crate::service::Service;

/// The policy, which is a single document.
struct CurrentPolicy;

impl Collection for CurrentPolicy {
    const KIND: Kind = Kind::Policy;
    type Value = Policy;
    type Key<'a> = ();

    fn id((): ()) -> String {
        "current".to_owned()
    }
}

impl Service {
    /// The current policy, or the default policy if none was set.
    pub async fn policy(&self) -> Result<Policy, ServiceError> {
        Ok(self.store.get::<CurrentPolicy>(()).await?.unwrap_or_default())
    }

    /// Replaces the policy with the YAML in `text`. Runs that were already accepted are not checked again here; the
    /// workers enforce the new policy for them.
    pub async fn set_policy(&self, caller: &Caller, text: String) -> Result<Policy, ServiceError> {
        let policy = blocking(move || parse_policy("policy.yaml", &text)).await;
        let policy = policy.map_err(|errors| ServiceError::InvalidPolicy(format!("{errors:#}")))?;
        let subject = serde_json::to_string(&policy).map_err(|error| ServiceError::Internal(error.to_string()))?;
        let changes = CurrentPolicy::put((), &policy, None);
        self.save_audited(caller, Action::SetPolicy, subject, changes).await?;
        Ok(policy)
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

    /// Checks an existing run against the current policy before any of its steps are executed again. The check is
    /// needed because older workers do not enforce the policy themselves.
    pub(crate) async fn check_policy_again(&self, run: RunId, tenant: &str) -> Result<(), ServiceError> {
        if self.policy().await?.pools.is_empty() && !tenant.starts_with(FORK_TENANTS) {
            return Ok(());
        }
        match self.store.first_entry(run).await? {
            Some(Entry::Submitted { tenant, pipeline, .. }) => self.check_policy(&tenant, &pipeline, by_step).await,
            _ => Ok(()),
        }
    }
}

/// Formats policy violations with the names of their steps. This is used when the coordinator does not have the
/// pipeline file, and so cannot quote its lines.
pub fn by_step(breaches: &[StepBreach]) -> String {
    breaches.iter().map(|it| format!("step {}: {}", it.step, it.breach.message)).collect::<Vec<_>>().join("\n")
}
