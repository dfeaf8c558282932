//! Tracks the connections ([links](longshore_protocol::link)) that workers have opened to the leader, which uses them
//! to call sandboxes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::future::join_all;
use longshore_documents::sandboxes::SandboxState;
use longshore_driver::leadership::Term;
use longshore_protocol::WorkerId;
use longshore_protocol::link::Opener;
use longshore_protocol::process::watch;
use longshore_service::ServiceError;
use longshore_supervisor::calls::Call;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{Sandbox, Sandboxes};

/// A worker's connections with their serial numbers, oldest first. There can be several, because a worker may reconnect
/// before the leader notices that the previous connection has closed.
type Connections = watch::Sender<Vec<(u64, Opener)>>;

#[derive(Default)]
pub(crate) struct Links {
    /// Each worker has a channel of its own, so that its connection wakes only the calls that wait for that worker.
    all: Mutex<BTreeMap<WorkerId, Connections>>,
    last: AtomicU64,
}

impl Links {
    pub(crate) fn has(&self, worker: &WorkerId) -> bool {
        self.all.lock().get(worker).is_some_and(|own| !own.borrow().is_empty())
    }

    /// Returns the worker's newest connection. If the worker is not connected, waits until it is.
    pub(crate) async fn of(&self, worker: &WorkerId) -> Opener {
        let mut own = self.all.lock().entry(worker.clone()).or_default().subscribe();
        loop {
            let newest = own.borrow_and_update().last().map(|(_, opener)| opener.clone());
            match newest {
                Some(opener) => return opener,
                // Ignore the result. The wait cannot fail, because a sender with receivers is not removed.
                None => drop(own.changed().await),
            }
        }
    }

    /// Returns the connection's serial number.
    fn add(&self, worker: &WorkerId, opener: Opener) -> u64 {
        let number = self.last.fetch_add(1, Ordering::Relaxed);
        self.all.lock().entry(worker.clone()).or_default().send_modify(|own| own.push((number, opener)));
        number
    }

    fn remove(&self, worker: &WorkerId, number: u64) {
        let mut all = self.all.lock();
        let Some(own) = all.get(worker) else { return };
        own.send_modify(|own| own.retain(|(its, _)| *its != number));
        if own.is_closed() && own.borrow().is_empty() {
            all.remove(worker);
        }
    }
}

impl Sandboxes {
    /// Serves a worker's connection until it breaks or this node stops being the leader. The worker then connects to
    /// the next leader.
    pub async fn carry_link(&self, term: Term, worker: WorkerId, io: impl AsyncRead + AsyncWrite + Unpin) {
        let Ok((opener, carried)) = Opener::new(io).await else { return };
        let number = self.links.add(&worker, opener);
        let greeted = term.within(async {
            self.greet(&worker).await;
            std::future::pending::<()>().await;
        });
        tokio::select! {
            biased;
            error = carried => tracing::debug!(%worker, %error, "a worker's connection for sandboxes has closed"),
            _ = greeted => {}
        }
        self.links.remove(&worker, number);
    }

    /// Sends a call to each sandbox on a worker that has just connected. This gives a restarted worker the sandboxes'
    /// network rules, because every call includes them. A paused sandbox is told to pause again, in case the original
    /// request was lost with the previous connection.
    async fn greet(&self, worker: &WorkerId) {
        join_all(self.table.on_worker(worker).into_iter().map(|sandbox| self.remind(sandbox))).await;
    }

    async fn remind(&self, sandbox: Arc<Sandbox>) {
        let is_stopped = || matches!(sandbox.record().state, SandboxState::Stopped { .. });
        let turn = if is_stopped() { Some(sandbox.turn.lock().await) } else { None };
        let record = sandbox.record();
        let call = if turn.is_some() && is_stopped() { Call::Pause } else { Call::Ping };
        // A successor may have resumed the sandbox. If the store cannot tell, the record is the best that is known.
        if matches!(call, Call::Pause) && matches!(self.check_not_replaced().await, Err(ServiceError::NotLeading)) {
            return;
        }
        if let Some(place) = record.place()
            && let Err(error) = self.tell_all(place, &record, &call).await
        {
            tracing::debug!(sandbox = record.id, %error, "cannot reach a sandbox through its worker's new connection");
        }
    }
}
