//! The queue as a caller may see it.

use std::sync::Arc;
use std::time::Duration;

use longshore_core::view::{PoolQueue, QueueView, TenantQueue};
use longshore_driver::request::Request;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::caller::Caller;
use crate::error::ServiceError;
use crate::service::Service;

/// How long all callers share one view of the queue. However many people watch, the writer builds one view a second.
const SHARED_FOR: Duration = Duration::from_secs(1);

/// The newest view of the queue, with the time at which the writer has answered.
#[derive(Default)]
pub(crate) struct RecentQueue(Mutex<Option<(Instant, Arc<QueueView>)>>);

impl Service {
    /// What waits in each pool. The steps of tenants that the caller may not see are only counted. Only the leader can
    /// answer.
    pub async fn queue(&self, caller: &Caller) -> Result<QueueView, ServiceError> {
        let all = self.queue_of_all().await?;
        Ok(QueueView { at_ms: all.at_ms, pools: all.pools.iter().filter_map(|pool| seen_by(caller, pool)).collect() })
    }

    async fn queue_of_all(&self) -> Result<Arc<QueueView>, ServiceError> {
        let ask = || self.command(|reply| Request::Queue { reply });
        // Without a leader, each request waits seconds for one. Such requests must not take turns at the lock.
        if !self.live.as_ref().is_some_and(|live| *live.leading.borrow()) {
            return Ok(Arc::new(ask().await?));
        }
        let mut recent = self.recent_queue.0.lock().await;
        if let Some((_, view)) = recent.as_ref().filter(|(at, _)| at.elapsed() < SHARED_FOR) {
            return Ok(Arc::clone(view));
        }
        let view = Arc::new(ask().await?);
        *recent = Some((Instant::now(), Arc::clone(&view)));
        Ok(view)
    }
}

/// `None` if the caller must not learn of the pool. Only a pipeline file can name a pool that has no worker, so that
/// name belongs to the pipeline's tenant.
fn seen_by(caller: &Caller, pool: &PoolQueue) -> Option<PoolQueue> {
    let (seen, others): (Vec<&TenantQueue>, Vec<_>) = pool.tenants.iter().partition(|it| caller.sees(&it.tenant));
    let competing = others.iter().flat_map(|tenant| &tenant.waiting).filter(|steps| steps.reason.is_for_worker());
    (pool.workers > 0 || !seen.is_empty()).then(|| PoolQueue {
        pool: pool.pool.clone(),
        tenants: seen.into_iter().cloned().collect(),
        steps_of_others: competing.map(|steps| steps.count).sum(),
        ..*pool
    })
}
