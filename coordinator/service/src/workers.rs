//! Lists and drains workers (P30).

use std::time::Duration;

use longshore_core::view::WorkerView;
use longshore_driver::request::Request;
use longshore_protocol::WorkerId;
use longshore_protocol::capabilities::Capabilities;

use crate::error::ServiceError;
use crate::service::Service;

/// A worker answers at once, and the list of workers is made once a second.
const ANSWER_WAIT: Duration = Duration::from_secs(3);

impl Service {
    /// The workers that this coordinator knows. A standby and a past run's file know none.
    pub fn workers(&self) -> Vec<WorkerView> {
        self.live.as_ref().map(|live| live.workers.borrow().clone()).unwrap_or_default()
    }

    /// What every live worker can do. While none is alive, those that may return count.
    pub fn common_capabilities(&self) -> Capabilities {
        let mut workers = self.workers();
        if workers.iter().any(|worker| worker.alive) {
            workers.retain(|worker| worker.alive);
        }
        let known = Capabilities::of_this_version().each();
        known.filter(|capability| workers.iter().all(|worker| worker.capabilities.has(*capability))).collect()
    }

    /// Tells a worker, and waits a moment until it has obeyed. Returns it as it is then.
    pub async fn drain(&self, worker: WorkerId, draining: bool) -> Result<WorkerView, ServiceError> {
        let is_told = self.command(|reply| Request::Drain { worker: worker.clone(), draining, reply }).await?;
        let mut all = self.live.as_ref().ok_or(ServiceError::ReadOnly)?.workers.clone();
        let find = |all: &[WorkerView]| all.iter().find(|view| view.worker == worker).cloned();
        if is_told {
            let has_obeyed = |all: &Vec<WorkerView>| find(all).is_some_and(|view| view.draining == draining);
            let _ = tokio::time::timeout(ANSWER_WAIT, async { all.wait_for(has_obeyed).await.is_ok() }).await;
        }
        let view = find(&all.borrow()).ok_or(ServiceError::NotFound("worker"))?;
        if is_told { Ok(view) } else { Err(ServiceError::CannotDrain) }
    }
}
