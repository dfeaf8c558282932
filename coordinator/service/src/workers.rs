//! Lists and drains workers (P30).

use std::collections::BTreeMap;
use std::time::Duration;

use longshore_core::view::{RunningStep, WorkerView};
use longshore_driver::request::Request;
use longshore_protocol::WorkerId;
use longshore_protocol::capabilities::Capabilities;
use longshore_wire::workers::Hosts;

use crate::caller::Caller;
use crate::error::ServiceError;
use crate::service::Service;

/// How long to wait for the list of workers to show that a worker has started or stopped draining. A worker responds at
/// once, and the list of workers is refreshed every second.
const ANSWER_WAIT: Duration = Duration::from_secs(3);

impl Service {
    /// The workers that this coordinator knows. The list is empty on a standby, and when the service only reads a past
    /// run's database file.
    pub fn workers(&self) -> Vec<WorkerView> {
        self.with_workers(<[WorkerView]>::to_vec)
    }

    /// Reads the workers, sorted by id, without copying them. The writer cannot update the list meanwhile, so `read`
    /// must be quick.
    pub fn with_workers<T>(&self, read: impl FnOnce(&[WorkerView]) -> T) -> T {
        match &self.live {
            Some(live) => read(&live.workers.borrow()),
            None => read(&[]),
        }
    }

    /// The worker with this id.
    pub fn worker(&self, id: &WorkerId) -> Option<WorkerView> {
        self.with_workers(|all| all.binary_search_by(|view| view.worker.cmp(id)).ok().map(|at| all[at].clone()))
    }

    /// The names of the workers' hosts. A repository's visitors see nothing of the fleet, and get none.
    pub fn hosts(&self, caller: &Caller) -> Hosts {
        if caller.repositories.is_some() { Hosts::default() } else { self.with_workers(Hosts::of) }
    }

    /// Lists the steps that run on these workers and that the caller may see, up to `limit` for each worker. Only the
    /// leader can answer.
    pub async fn running_steps(
        &self,
        caller: &Caller,
        workers: Vec<WorkerId>,
        limit: usize,
    ) -> Result<BTreeMap<WorkerId, Vec<RunningStep>>, ServiceError> {
        // A tenant's own steps can come after any number of other steps.
        let asked = if caller.only().is_some() { usize::MAX } else { limit };
        let all = self.command(|reply| Request::Running { workers, limit: asked, reply }).await?;
        let mut seen: BTreeMap<WorkerId, Vec<RunningStep>> = BTreeMap::new();
        for step in all.into_iter().filter(|step| caller.sees(&step.tenant)) {
            let of_worker = seen.entry(step.worker.clone()).or_default();
            if of_worker.len() < limit {
                of_worker.push(step);
            }
        }
        Ok(seen)
    }

    /// Returns the capabilities that all live workers share. If no worker is alive, uses the lost workers instead,
    /// because they may come back.
    pub fn common_capabilities(&self) -> Capabilities {
        self.with_workers(|workers| {
            let is_any_alive = workers.iter().any(|worker| worker.alive);
            let counted = || workers.iter().filter(|worker| worker.alive || !is_any_alive);
            let known = Capabilities::of_this_version().each();
            known.filter(|capability| counted().all(|worker| worker.capabilities.has(*capability))).collect()
        })
    }

    /// Tells a worker to start or stop draining, and waits briefly for it to confirm. Returns the worker's latest
    /// state.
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
