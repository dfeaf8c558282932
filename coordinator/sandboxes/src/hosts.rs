//! Reads the leader's list of workers in place. A copy of it would cost each sandbox as much as the fleet is large.

use longshore_core::view::WorkerView;
use longshore_protocol::WorkerId;

use crate::Sandboxes;

impl Sandboxes {
    /// A worker, as the leader saw it at the last tick.
    pub fn host(&self, worker: &WorkerId) -> Option<WorkerView> {
        self.read_hosts(|all| Some(all[all.binary_search_by(|host| host.worker.cmp(worker)).ok()?].clone()))
    }

    /// Calls `read` with all workers, sorted by their ids. The writer cannot replace the list meanwhile.
    pub(crate) fn read_hosts<T>(&self, read: impl FnOnce(&[WorkerView]) -> T) -> T {
        match &self.service.live {
            Some(live) => read(&live.workers.borrow()),
            None => read(&[]),
        }
    }
}
