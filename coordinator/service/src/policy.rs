//! Stores the operator's policy, and checks pipelines against it.

use longshore_core::journal::Entry;
use longshore_documents::policy::CurrentPolicy;
use longshore_driver::feed::Subject;
use longshore_pipeline::{Pipeline, StepBreach, breaches, parse_policy};
use longshore_protocol::policy::Policy;
use longshore_protocol::process::{blocking, watch};
use longshore_protocol::{DEFAULT_TENANT, Epoch, RunId};
use longshore_storage::store::documents::Collection as _;
use longshore_wire::audit::Action;
use parking_lot::Mutex;

use crate::caller::Caller;
use crate::error::ServiceError;
use crate::service::Service;

/// The leader's copy of the policy. Every worker asks for the policy twice a minute, and every submission needs it.
///
/// During a term, only the leader's own writer changes the store. It announces a change before it replies, which makes
/// the copy outdated. So no request that begins after that reply gets the old policy.
#[derive(Default)]
pub(crate) struct PolicyCopy(Mutex<Option<ReadPolicy>>);

struct ReadPolicy {
    policy: Policy,
    epoch: Epoch,
    /// This subscription began before the policy was read.
    changes: watch::Receiver<()>,
}

impl PolicyCopy {
    fn current_in(&self, epoch: Epoch) -> Option<Policy> {
        let copy = self.0.lock();
        let is_current = |read: &&ReadPolicy| read.epoch == epoch && matches!(read.changes.has_changed(), Ok(false));
        copy.as_ref().filter(is_current).map(|read| read.policy.clone())
    }
}

impl Service {
    /// The current policy, or the default policy if none was set.
    pub async fn policy(&self) -> Result<Policy, ServiceError> {
        let leader = self.live.as_ref().filter(|live| *live.leading.borrow());
        let Some((live, epoch)) = leader.and_then(|live| Some((live, live.leader_lease.valid_epoch()?))) else {
            return self.stored_policy().await;
        };
        if let Some(policy) = self.policy_copy.current_in(epoch) {
            return Ok(policy);
        }
        let changes = live.feed.subscribe_documents(Subject::Policy);
        let policy = self.stored_policy().await?;
        *self.policy_copy.0.lock() = Some(ReadPolicy { policy: policy.clone(), epoch, changes });
        Ok(policy)
    }

    async fn stored_policy(&self) -> Result<Policy, ServiceError> {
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
        let policy = self.policy().await?;
        if policy.pools.is_empty() && policy.datasets.is_empty() && tenant == DEFAULT_TENANT {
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
